"""The desired state: the cluster's specification, the compose file, and the project's own files.

Read `spec` first, the settings from which a compose file is rendered, and then `services`, that file as the engines see it.
`loading` lists the stages that lead from the file to the services, and the package `compose` parses and renders its text.

    completing a project     `compose_reading`, `first_members`, `node_kinds`
    questions about it       `dependencies`, `peer_addresses`, `scripts`, `unmet_options`
    names of nodes           `node_names`, `typed_names`
    what is on disk          `state` decides; `journals`, `journal_place`, `own_records`, `kept_files`, `recovery`
    writing its files        `project_files`, `certificates`, `node_source`
    moving or deleting data  `removal` does it; `ownership`, `other_mounts`, `moves`, `emptying`, `file_set`, `uploads`
    paths and file systems   `path_text`, `same_entry`, `needed_calls`
    earlier releases         `upgrade` converts their data; `old_images` recognizes the rest
"""
