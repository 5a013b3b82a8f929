"""The generated mutants that cannot change any behavior, each with its reason. These judgements are model-labelled."""

EQUIVALENT = {
    (
        "evidence/runs/file_copies release_large_copy: "
        "size and (disk := shutil.disk_usage(project.state_dir)).total and (size > disk.free * _MAX_SPARE_SHARE)"
        " -> (disk := shutil.disk_usage(project.state_dir)).total and size > disk.free * _MAX_SPARE_SHARE"
    ): "A size of 0 is never above a share of the free space.",
    (
        "operations/stale_copy check_hosts_file: "
        "name is None or not selection.find_capabilities(name).has_remote_files"
        " -> not selection.find_capabilities(name).has_remote_files"
    ): "Without an engine, the capabilities have no remote files. The condition is there for the type checker.",
}
