"""How a project is changed: the operations that several commands share, so that no command has to call another one."""
