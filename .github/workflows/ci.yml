name: CI

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 2 * * 0" # every Sunday, with `make long`
  workflow_dispatch: # the same, on request

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.event_name }}-${{ github.ref }} # a push must not cancel a scheduled run
  cancel-in-progress: true

jobs:
  linux:
    # .ci/run expects a bare Debian and starts its own Docker Engine, so it runs as root in a privileged container.
    runs-on: ubuntu-latest
    timeout-minutes: 90
    container:
      image: python:3.15-bookworm
      options: --privileged --init --volume /var/lib/docker
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0 # the tests run the code of released versions
      - uses: actions/setup-node@v6
        with:
          node-version: 26
      - run: git config --global --add safe.directory '*'
      - name: Remove the runner's Docker socket, whose engine does not see the directories of this container
        run: if mountpoint -q /var/run/docker.sock; then umount /var/run/docker.sock && rm /var/run/docker.sock; fi
      - run: bash .ci/run

  long:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    runs-on: ubuntu-latest
    timeout-minutes: 360
    container:
      image: python:3.15-bookworm
      options: --privileged --init --volume /var/lib/docker
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0
      - uses: actions/setup-node@v6
        with:
          node-version: 26
      - run: git config --global --add safe.directory '*'
      - name: Remove the runner's Docker socket
        run: if mountpoint -q /var/run/docker.sock; then umount /var/run/docker.sock && rm /var/run/docker.sock; fi
      - run: bash .ci/run long # prepares the machine, and runs `make long`

  macos:
    runs-on: macos-latest
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0
      - uses: actions/setup-python@v7
        with:
          python-version: "3.15"
      - run: make test released PYTHON=python
      - name: Run chaos, the demo, grade and recover once
        run: >-
          .venv/bin/pytest
          tests/e2e/local/test_chaos.py::test_a_run_passes_and_records_its_faults
          tests/e2e/local/test_demo.py::test_a_scenario_ends_with_the_proof_and_leaves_nothing
          tests/e2e/local/test_grade.py::test_the_printed_commands_show_the_overlap_of_a_node_without_a_lock
          tests/e2e/test_recover.py::test_invariants_110_and_112_the_file_is_continued_from_one_journal

  windows:
    # Nodes do not run on Windows, only the command line does.
    runs-on: windows-latest
    timeout-minutes: 45
    steps:
      - run: git config --global core.autocrlf false # the snapshots have Linux line endings
      - uses: actions/checkout@v7
      - uses: actions/setup-python@v7
        with:
          python-version: "3.15"
      - run: python -m pip install --editable . --requirement requirements-dev.txt
      - run: python -m pytest tests/unit/cli tests/released/test_last_release.py -m "not long" --numprocesses 2
        env:
          PYTHONUTF8: "1"
