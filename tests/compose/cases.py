"""Small compose projects with one service, `a`. What docker compose makes of each is recorded in answers.json."""

from dataclasses import dataclass, field, replace

NODE = """
services:
  a:
    image: img
    command: [a]
    environment: {ID: "0", PEERS: "0=a:6000"}
    volumes: ["./shared:/shared", "./data:/data"]
"""
SERVICE = "services:\n  a:\n"
MAIN = "compose.yml"
OVERRIDE = "compose.override.yml"


@dataclass(frozen=True)
class Case:
    """The files of a project and the variables of the shell.

    `error` is a part of the message with which votesync refuses a project that compose accepts, `note` a part of the one note
    that votesync prints. `is_tolerated` marks a harmless project that only compose refuses. Without them, both have to agree
    and votesync has to say nothing.
    """

    files: dict
    variables: dict = field(default_factory=dict)
    error: str = ""
    note: str = ""
    is_tolerated: bool = False

    def refused(self, error):
        return replace(self, error=error)

    def noted(self, note):
        return replace(self, note=note)

    def tolerated(self):
        return replace(self, is_tolerated=True)

    def write(self, directory):
        """Write the files, and return the environment in which they are read."""
        for name, content in self.files.items():
            (directory / name).write_bytes(content if isinstance(content, bytes) else content.encode())
        return {"PWD": str(directory), "HOME": "/home/me", **self.variables}


def indented(lines):
    return "".join(f"    {line}\n" for line in lines.splitlines())


def whole(text, **variables):
    """One file."""
    return Case({MAIN: text}, variables)


def keys(lines, **variables):
    """The service with more keys."""
    return whole(NODE + indented(lines), **variables)


def value(text, *, env="", **variables):
    """The service with one more variable, T. `env` is the content of `.env`."""
    files = {MAIN: NODE.replace('"0=a:6000"}', f'"0=a:6000", T: {text}}}')}
    return Case(files | ({".env": env} if env else {}), variables)


def over(lines, *, base="", name=OVERRIDE, **variables):
    """The service with the keys in `base`, and an override file with the keys in `lines`."""
    return Case({MAIN: NODE + indented(base), name: SERVICE + indented(lines)}, variables)


def override(text):
    """The service, and an override file with this text."""
    return Case({MAIN: NODE, OVERRIDE: text})


def volume(item, **variables):
    """The service with one more volume."""
    return whole(NODE.replace('"./data:/data"]', f'"./data:/data", {item}]'), **variables)


def port(item, **variables):
    return keys(f"ports: [{item}]", **variables)


WITH_T = value("base").files[MAIN]
JSON_FILE = "logging: {driver: json-file, options: {max-size: 1m, max-file: '2'}}"

SCALARS = {
    "a time": value("12:30"),
    "yes": value("yes"),
    "true": value("True"),
    "an octal number": value("010"),
    "no octal number": value("08"),
    "a number with underscores": value("1_000"),
    "a date": value("2026-01-31"),
    "an exponent": value("1e3"),
    "a large number": value("2500000.0"),
    "a number of 400 digits": value("1" * 400),
    "infinity": value(".inf").tolerated(),
    "a version": value("3.10"),
    "a quoted number": value("'010'"),
    "a number tagged as a string": value("!!str 010"),
    "a string tagged as a number": value("!!int '010'"),
    "binary": value("!!binary aGk=").refused("the tag !!binary"),
    "an unknown tag": value("!secret 010"),
    "null": value("null", T="outside"),
    "null and not set": value("null"),
}

SYNTAX = {
    "a tab before a comment": keys("user: '7'\t# seven"),
    "a tab after a colon": keys("user:\t'7'"),
    "a tab at the end of a line": keys("user: seven\t"),
    "a tab inside a value": keys("user: se\tven"),
    "a tab before a comment on its own line": whole(NODE + "\t# the end\n"),
    "a line with only a tab": whole("\t\n" + NODE),
    "indented with tabs": whole(NODE.replace("    ", "\t")),
    "the line ends of Windows": whole((NODE + "    user: |-\n      7\n").replace("\n", "\r\n")),
    "a byte order mark": whole("\ufeff" + NODE),
    "UTF-16, as PowerShell writes it": whole((NODE + "    user: é\n").encode("utf-16")),
    "UTF-16, big-endian": whole(("\ufeff" + NODE).encode("utf-16-be")),
    "Latin-1": whole((NODE + "    user: é\n").encode("latin-1")),
    "document markers": whole(f"%YAML 1.1\n---{NODE}...\n"),
    "two documents": whole(f"{NODE}---\n{SERVICE}    user: '7'\n    command: [b]\n"),
    "an empty last document": whole(NODE + "---\n").tolerated(),
    "an empty first document": whole("---\n# nothing\n---" + NODE).tolerated(),
    "an anchor of an earlier document": whole(f"x-u: &u '7'{NODE}---\n{SERVICE}    user: *u\n"),
    "a reset in a second document": whole(f"{NODE}    user: '7'\n---\n{SERVICE}    user: !reset null\n"),
    "a list as a second document": whole(NODE + "---\n- 1\n"),
    "an anchor defined twice": whole(f"x-a: &u '1'\nx-b: &u '2'{NODE}    user: *u\n"),
    "an anchor with a dot": whole(f"x-a: &the.user '1'{NODE}    user: *the.user\n").refused("while scanning an anchor"),
    "an undefined alias": keys("user: *nobody"),
    "merged mappings": whole(f"x-a: &a {{user: '1'}}\nx-b: &b {{user: '2', init: true}}{NODE}    <<: [*a, *b]\n"),
    "two merge keys": whole(f"x-a: &a {{user: '1'}}\nx-b: &b {{init: true}}{NODE}    <<: *a\n    <<: *b\n").tolerated(),
    "a duplicate key": keys("user: '1'\nuser: '2'"),
    "JSON with tabs": whole(
        '{\n\t"name": "it",\n\t"services": {"a": {"image": "img", "environment": {"ID":"0", "PEERS":"0=a:6000"},\n'
        '\t\t"volumes": [".\\u002fshared:/shared", "./data:/data"]}}}'
    ),
    "a colon and a question mark in a flow list": whole(NODE.replace("[a]", "[a, http://b:1/c?d=e, x:y]")),
    "an extension in a service": keys("x-mine: 1"),
    "a version key": whole("version: '3.9'" + NODE),
}

VARIABLES = {
    "set": value("'${V}-$V'", V="1"),
    "not set": value("'${V}-$V'").noted("the variable V is not set"),
    "a default": value("'${V:-2} ${E:-3} ${E-4}'", E=""),
    "a nested default": value("'${V:-${W:-${X-deep}}}'"),
    "an alternative": value("'${V:+is set}${E:+is full}${E+is there}'", V="1", E=""),
    "dollars": value("'$$V costs $5 or 5$'"),
    "required and set": value("'${V:?must be set}'", V="1"),
    "required": value("'${V:?must be set}'"),
    "required and empty": value("'${V:?must be set}'", V=""),
    "no variable": value("'${1}'"),
    "not closed": value("'${V'"),
    "from .env": value("$V", env="V=1"),
    "the environment counts more": value("$V", env="V=1", V="2"),
    "quotes in .env": value("$V", env="W=w\nexport V=\"$W\\t|\" # why\nX='$W'"),
    "a comment in .env": value("$V", env="# all\n\nV=a # b\n"),
    "a tab before a comment in .env": value("$V", env="V=a\t# b\n"),
    "blanks around the equals sign in .env": value("$V", env="  V = a b  \n"),
    ".env from Windows": value("$V$W", env='\ufeffV=a\r\nW="b"\r\n'),
    ".env in UTF-16": value("$V", env="V=1\r\n".encode("utf-16")),
    "a damaged .env": value("$V", env="V=a\nthis is it\n"),
    "the name": value("$COMPOSE_PROJECT_NAME", env="COMPOSE_PROJECT_NAME=it"),
    "the name in the file": whole("name: ${N:-It}\n" + NODE.replace("[a]", '["$COMPOSE_PROJECT_NAME"]')),
    "the name on the next line": whole("name:\n  it" + NODE),
    "the name under a quoted key": whole('"name": it' + NODE),
    "the name as an alias": whole("x-name: &name it\nname: *name" + NODE),
    "the name in a second document": whole(f"name: one{NODE}---\nname: two\n"),
    "the name in an override": override("name: it\n"),
}

FILES = {
    "an override": over("environment: [T=1]"),
    "extra_hosts as a mapping over a list": over("extra_hosts: {b: 10.0.0.2}", base="extra_hosts: ['a:10.0.0.1']"),
    "extra_hosts as a list over a mapping": over("extra_hosts: [b=10.0.0.2]", base="extra_hosts: {a: 10.0.0.1}"),
    "another address in extra_hosts": over("extra_hosts: {a: 10.0.0.2}", base="extra_hosts: {a: 10.0.0.1}"),
    "two syntaxes of an ignored key": over("deploy: {labels: {c: d}}", base="deploy: {labels: [a=b]}").noted("`deploy`"),
    "docker-compose.override.yml": over("user: '7'", name="docker-compose.override.yml"),
    "an override with only a comment": override("# services:\n#   a:\n"),
    "an empty override": override(""),
    "an override with an empty mapping": override("{}\n"),
    "an override without services": override("services:\n  # a:\n").tolerated(),
    "an override with an empty service": override(SERVICE),
    "only a comment": whole("# nothing\n"),
    "compose.yaml comes first": Case(
        {"compose.yaml": NODE + "    user: '1'\n", MAIN: NODE, "docker-compose.yml": NODE}, note="compose.yml is ignored"
    ),
    "two overrides": Case(
        {MAIN: NODE, OVERRIDE: SERVICE + "    user: '1'\n", "compose.override.yaml": SERVICE + "    user: '2'\n"},
        note="compose.override.yaml is ignored",
    ),
    "COMPOSE_FILE": Case({"x.yml": NODE, "y.yml": SERVICE + "    user: '1'\n", MAIN: NODE}, {"COMPOSE_FILE": "x.yml:y.yml"}),
    "COMPOSE_FILE in .env": Case({"x.yml": NODE + "    user: '2'\n", ".env": "COMPOSE_FILE=x.yml", MAIN: NODE}),
    "env_file": Case(
        {
            MAIN: NODE + "    env_file: [one, {path: two, required: false}, {path: none, required: false}]\n",
            "one": "ID=9\nT=1\nU=$T$ID",
            "two": "T=$T$V",
        },
        {"V": "v"},
    ),
    "env_file named twice": Case({MAIN: NODE + "    env_file: [one, two, one]\n", "one": "T=1", "two": "T=2"}),
    "env_file and a null value": Case({MAIN: value("null").files[MAIN] + "    env_file: one\n", "one": "T=1"}),
    "env_file required by a variable": keys("env_file: [{path: none, required: '${R:-false}'}]"),
    "env_file required by nonsense": keys("env_file: [{path: none, required: perhaps}]"),
    "env_file as a number": keys("env_file: 5"),
    "env_file in the raw format": Case(
        {MAIN: NODE + "    env_file: [{path: one, format: raw}]\n", "one": "T=$1"}, error="does not support `format`"
    ),
    "no env_file": keys("env_file: none"),
    "extends": Case({MAIN: NODE + "    extends: {file: b.yml, service: a}\n", "b.yml": NODE}, error="does not read `extends`"),
    "include": Case({MAIN: "include: [b.yml]\n", "b.yml": NODE}, error="does not read `include`"),
    "a service of another profile": whole(NODE + "  b: {image: img, profiles: [debug]}\n"),
}

MERGING = {
    "a command is replaced": over("command: [b, c]"),
    "a command is removed by null": over("command:"),
    "a volume at the same place is replaced": over("volumes: ['./other:/data:ro', './more:/more']"),
    "a volume with a slash at the end replaces one without": over("volumes: ['./other:/shared/']"),
    "a long volume with a slash at the end": over("volumes: [{type: bind, source: ./other, target: /shared/}]").tolerated(),
    "ports are added": over("ports: ['1:5', '2:5']", base="ports: ['1:5']"),
    "ports are replaced": over("ports: !override ['2:5']", base="ports: ['1:5']"),
    "ports are removed": over("ports: !reset []", base="ports: ['1:5']"),
    "null over a string": over("user:", base="user: '7'"),
    "null over a boolean": over("read_only:", base="read_only: true"),
    "null over a number": over("pids_limit:", base="pids_limit: 7"),
    "null over a list": over("ports:", base="ports: ['1:5']"),
    "null over the environment": over("environment:"),
    "null over the health check": over("healthcheck:", base="healthcheck: {test: [CMD, x]}"),
    "null over a variable": Case({MAIN: WITH_T, OVERRIDE: SERVICE + "    environment: {T: }\n"}),
    "null over a variable of the shell": Case({MAIN: WITH_T, OVERRIDE: SERVICE + "    environment: {T: }\n"}, {"T": "shell"}),
    "a name alone over a variable": Case({MAIN: WITH_T, OVERRIDE: SERVICE + "    environment: [T]\n"}),
    "a variable is reset": Case({MAIN: WITH_T, OVERRIDE: SERVICE + "    environment: {T: !reset null}\n"}),
    "null over a label": over("labels: {x: }", base="labels: {x: '1', y: '2'}"),
    "null over a build argument": over("build: {args: {A: }}", base="build: {context: ., args: {A: '1', B: '2'}}"),
    "a number with !override": over("environment: {T: !override 010}"),
    "a reset without an earlier file": keys("user: !reset '7'"),
    "a reset inside a merged mapping": Case(
        {MAIN: NODE + "    user: '7'\n", OVERRIDE: f"x-r: &r {{user: !reset null}}\n{SERVICE}    <<: *r\n"}
    ),
    "a mapping over a list": over("volumes: {}"),
    "lists without repeats": over(
        "cap_drop: [ALL, KILL]\ntmpfs: /run", base="cap_drop: [ALL]\ntmpfs: [/tmp, /run]\nsecurity_opt: [label=disable]"
    ),
    "a repeated security option": over("security_opt: [label=disable]", base="security_opt: [label=disable]"),
    "a tmpfs with other options": over("tmpfs: ['/tmp:size=2m']", base="tmpfs: ['/tmp:size=1m']"),
    "a build as a string over a mapping": over("build: ./b", base="build: {context: ./a, args: [A=1]}"),
    "a part of the health check": over("healthcheck: {interval: 1s}", base="healthcheck: {test: [CMD, x], interval: 5s}"),
    "options of the same log driver": over("logging: {options: {max-size: 9m}}", base=JSON_FILE),
    "the same log driver again": over("logging: {driver: json-file, options: {max-file: 9}}", base=JSON_FILE),
    "another log driver": over("logging: {driver: journald}", base=JSON_FILE).noted("the log driver journald"),
}

VOLUMES = {
    "read-only by a variable": volume("{type: bind, source: ./x, target: /x, read_only: '${RO:-false}'}"),
    "read-only by a variable that is set": volume("{type: bind, source: x, target: /x, read_only: '$RO'}", RO="true"),
    "read-only by nonsense": volume("{type: bind, source: ./x, target: /x, read_only: perhaps}"),
    "a volume in the home directory": volume("'~/x:/x:rw'"),
    "a volume above the project": volume("'../x/../y/:/x//y/.'"),
    "the last of ro and rw": volume("'./x:/x:ro,rw'"),
    "a volume with an SELinux label": volume("'./x:/x:ro,z'").noted("ignores the option `z`"),
    "a volume with a propagation": volume("{type: bind, source: ./x, target: /x, bind: {propagation: rshared}}").noted(
        "ignores `volumes.bind.propagation`"
    ),
    "a named volume": whole(volume("'named:/x'").files[MAIN] + "volumes: {named: }\n").refused("directories on this machine"),
    "an anonymous volume": volume("/x").refused("directories on this machine"),
    "a tmpfs among the volumes": volume("{type: tmpfs, target: /x}").refused("directories on this machine"),
}

PORTS = {
    "a port alone": port("5000"),
    "a port with an address": port("'127.0.0.1:7000:5000/tcp'"),
    "an address without a port": port("'127.0.0.1::5000'"),
    "IPv6 in brackets": port("'[::1]:7000:5000'"),
    "IPv6 without brackets": port("'::1:7000:5000'"),
    "IPv6 as host_ip": port("{host_ip: '::1', published: 7000, target: 5000}"),
    "every IPv6 address as host_ip": port("{host_ip: '::', published: '7000', target: '5000'}"),
    "host_ip without a port": port("{host_ip: 127.0.0.1, target: 5000, name: web, mode: host, app_protocol: http}"),
    "a host name": port("'localhost:7000:5000'"),
    "no address": port("'1.2.3:7000:5000'"),
    "a range of ports": port("'7000-7002:5000-5002'"),
    "a range of ports alone": port("'5000-5001'"),
    "a range with an address": port("'127.0.0.1:7000-7001:5000-5001'"),
    "one port out of a range": port("'7000-7009:5000'"),
    "one port out of a range, in the long form": port("{published: 7000-7009, target: 5000}"),
    "ranges of different lengths": port("'7000-7001:5000-5002'"),
    "a range that runs backwards": port("'5001-5000'"),
    "a port that is too high": port("'70000:5000'"),
    "TCP in capitals": port("'7000:5000/TCP'"),
    "a UDP port": port("'7000:5000/udp'").refused("only TCP"),
    "a UDP port in the long form": port("{target: 5000, protocol: udp}").refused("only TCP"),
}

BUILDS = {
    "a build without a context": keys("build: {args: {A: 1}}"),
    "an empty build": keys("build: {}"),
    "a build without an image": whole(NODE.replace("image: img", "build: .")),
    "neither a build nor an image": whole(NODE.replace("image: img", "init: true")),
    "build arguments from the shell": keys("build: {context: ., args: [HOME, UNSET, EMPTY=]}"),
    "build arguments from the shell, as a mapping": keys("build: {context: ., args: {HOME: , UNSET: }}"),
    "a Dockerfile, a target and a network": keys("build: {context: ./x, dockerfile: my.Dockerfile, target: t, network: host}"),
    "other keys of a build": keys("build: {context: ., no_cache: true}").noted("`build.no_cache` needs Compose 2"),
    "an inline Dockerfile": keys("build: {dockerfile_inline: FROM x}").refused("`dockerfile_inline`"),
    "a build from a repository": keys("build: https://example.invalid/x.git").refused("a directory on this machine"),
}

OTHER_KEYS = {
    "yes and no": keys("read_only: yes\ninit: 'off'"),
    "booleans from variables": keys("read_only: '${RO:-false}'\ninit: $I", I="TRUE"),
    "no limit on processes": keys("pids_limit: -1"),
    "a limit from a variable": keys("pids_limit: ${P:--1}\nmem_limit: ${M:-1.5g}"),
    "no limit on memory": keys("mem_limit: -1"),
    "sizes with units": keys("mem_limit: 64 MiB"),
    "a size in bytes": keys("mem_limit: 1000000000"),
    "durations": keys("stop_grace_period: 1m1.5s"),
    "a duration of zero": keys("stop_grace_period: '0'"),
    "a duration without a unit": keys("stop_grace_period: 5").tolerated(),
    "a duration of ages": keys("stop_grace_period: " + "9" * 400 + "s"),
    "nanoseconds": keys("stop_grace_period: 500000000ns").refused("a duration such as"),
    "a command as a string": whole(NODE.replace("[a]", """a "b c" 'd "e' f\\ g $$H""")),
    "an empty command": whole(NODE.replace("[a]", "[]")),
    "a command with a quoted semicolon": whole(NODE.replace("[a]", "sh -c 'a; b > c'")),
    "a restart policy": keys("restart: on-failure:3\nworking_dir: /x"),
    "no restart": keys("restart: no"),
    "labels as a list": keys("labels: [x=1, y, z=a=b]"),
    "a user namespace": keys("userns_mode: host"),
    "a health check as a string": keys("healthcheck: {test: exit 0, retries: '2', timeout: 2s}"),
    "a health check for the shell": keys("healthcheck: {test: [CMD-SHELL, exit 0], start_period: 1m}"),
    "a disabled health check": keys("healthcheck: {disable: true}"),
    "a health check of NONE": keys("healthcheck: {test: [NONE]}"),
    "the image's health check": keys("healthcheck: {interval: 2s}"),
    "other keys of a health check": keys("healthcheck: {test: [CMD, x], start_interval: 1s}").noted(
        "ignores `healthcheck.start_interval`"
    ),
    "an optional dependency": whole(
        NODE + "    depends_on: {b: {condition: service_started, required: false}}\n  b: {image: img, profiles: [debug]}\n"
    ),
    "a missing dependency": keys("depends_on: [b]"),
    "a log driver": keys(JSON_FILE),
    "log options without a driver": keys("logging: {options: {max-size: 1m}}"),
    "no log": keys("logging: {driver: none}").noted("the log driver none"),
    "an entry point": keys("entrypoint: [x]").refused("ignores `entrypoint`"),
    "replicas": keys("deploy: {replicas: 2}").noted("ignores `deploy`"),
    "the default network": keys("networks: [default]"),
}

CASES = SCALARS | SYNTAX | VARIABLES | FILES | MERGING | VOLUMES | PORTS | BUILDS | OTHER_KEYS
