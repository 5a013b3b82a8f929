"""Operations on a cluster that several commands share, so that no command has to call another one."""
