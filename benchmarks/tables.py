"""Results -> Markdown. Pure."""

from collections.abc import Callable, Mapping
from statistics import mean, median
from typing import Any

from benchmarks.ratios import COMPARISONS, WRITERS, Medians
from benchmarks.stats import format_ratio, short, spread, spread_text, table
from benchmarks.store import Result

MODES = {"closed": "5 × 1", "alone": "1 × 1", "pipelined": "5 × 256"}


def describe_setup(result: Result) -> str:
    """Return the commit, the hardware and the software with which a result was measured."""
    about = result["machine"]
    loop = f"uvloop {about['uvloop']}" if about.get("uvloop") else "asyncio"
    hardware = f"{about['processor']}, {about['cores']} cores, {about['memory_gib']} GiB"
    software = f"{about['kernel']}, {about['file_system']}, Python {about['python']}, {loop}"
    return f"commit {about['commit']}: {hardware}, {software}"


def machine_line(result: Result) -> str:
    """The machine and the settings of a run, as one paragraph."""
    about = result["machine"]
    return f"_{about['when'][:10]}, {describe_setup(result)}; load before: {about['load_before']}._"


def describe_runs(count: int) -> str:
    """Say what the figures of a table are."""
    return "each figure is from a single run" if count == 1 else f"medians of {count} runs, with their range"


def ratios(result: Result) -> str:
    """Return votesync's rate divided by that of each other system."""
    medians = Medians(result["repetitions"])
    rows = []
    for comparison in COMPARISONS:
        cells = [comparison.title, MODES[comparison.mode]]
        for writer in WRITERS:
            ratio = comparison.ratio(medians, f"votesync-{writer}")
            cells.append("not measured" if ratio is None else f"{format_ratio(ratio)} ×")
        rows.append(cells)
    columns = ("compared with", "clients × in flight", *(f"`{writer}`" for writer in WRITERS))
    return f"{table(columns, rows)}\n\n{_list_versions(result)}"


def _list_versions(result: Result) -> str:
    """Name the version of each other system that was measured."""
    versions = {}
    for about in result["systems"].values():
        if "version" in about["settings"]:
            versions[about["title"].partition(",")[0]] = about["settings"]["version"]
    named = ", ".join(f"{name} {version}" for name, version in versions.items())
    return f"Ratios of the medians of {len(result['repetitions'])} runs. Versions: {named}."


def systems(result: Result) -> str:
    """Every system and mode: rate, latencies, cost a message."""
    medians = Medians(result["repetitions"])
    rows = []
    for name, about in result["systems"].items():
        for mode, shown in MODES.items():
            rate = medians.of(name, mode)
            if rate is None:
                continue

            def cell(figure: str, scale: float = 1.0, name: str = name, mode: str = mode) -> str:
                values = medians.of(name, mode, figure)
                return short(values.median * scale) if values else "–"

            latencies = [cell("p50_us", 1e-3), cell("p99_us", 1e-3)]
            costs = [cell("members_cpu_us"), cell("clients_cpu_us"), cell("written_bytes")]
            rows.append([about["title"], shown, spread_text(rate), *latencies, *costs])
    rows += [[about["title"], "–", f"missing: {about['why']}", *["–"] * 5] for about in result["missing"].values()]
    costs = ["members' CPU µs/msg", "clients' CPU µs/msg", "bytes to disk/msg"]
    columns = ["system", "clients × in flight", "msg/s", "p50 ms", "p99 ms", *costs]
    return table(columns, rows)


def all_systems(result: Result) -> str:
    """Return the full table of `compare`, how long each system ran, and the runs that failed."""
    span = result["span"]
    method = (
        f"{describe_runs(len(result['repetitions'])).capitalize()}; {span['seconds']:g} s each after"
        f" {span['warm_up']:g} s of warming up; texts of {span['size']} bytes."
    )
    failures = [f"- {one['system']}, repetition {one['repetition']}, failed: {one['why']}" for one in result["failures"]]
    return "\n\n".join([systems(result), method, *failures])


def round_totals(result: Result) -> str:
    """Return the tables of `round-cost` with only their totals, which are the rows in bold."""
    lines = result["text"].splitlines()
    return "\n".join(line for line in lines if not line.startswith("| ") or line.startswith(("| a ", "| ---", "| **")))


def curve(result: Result) -> str:
    """One of the cost curves: a row for each value of what grows."""
    rows = []
    for point in result["points"]:
        medians = Medians([{"it": repetition} for repetition in point["repetitions"]])
        cells = [f"{point['at']:,}", point["writer"]]
        for mode in ("closed", "pipelined"):
            p50 = medians.of("it", mode, "p50_us")
            cells += [spread_text(medians.of("it", mode)), short(p50.median / 1e3) if p50 else "–"]
        rows.append(cells)
    shown = [f"{head}: {what}" for head in result["heads"] for what in ("msg/s", "p50 ms")]
    runs = describe_runs(max(len(point["repetitions"]) for point in result["points"]))
    columns = [result["grows"], "writer", *shown]
    return f"{table(columns, rows)}\n\n{runs.capitalize()}."


def facts(result: Result) -> str:
    """Named figures, each with its median and range."""
    rows = []
    for fact in result["facts"]:
        values = spread([float(value) for value in fact["values"]])
        show = format_ratio if fact["unit"] == "×" else short
        rows.append([fact["what"], spread_text(values, show), fact["unit"], str(len(fact["values"]))])
    notes = "".join(f"\n\n{note}" for note in result.get("notes", ()))
    return table(("what", "median (range)", "unit", "runs"), rows) + notes


def long_log(result: Result) -> str:
    """A log as it grows: memory, and a restart at each mark."""
    columns = ("messages", "file MB", "msg/s so far", "RSS MiB, largest node", "journal MB", "loaded, s")
    rows = []
    for point in result["points"]:
        sizes = [short(point[name]) for name in ("file_mb", "rate", "greatest_rss_mib", "journal_mb")]
        rows.append([f"{point['messages']:,}", *sizes, spread_text(spread(point["loaded_s"]))])
    return f"{table(columns, rows)}\n\nThe times are {describe_runs(len(point['loaded_s']))}."


def writers(result: Result) -> str:
    """Ways to write one log: how fast, and what is lost."""
    heads = {
        "rates": "lines/s",
        "lost": "lost, undisturbed",
        "lost_by_the_dead": "lost, of the killed one",
        "lost_by_others": "lost, of the others",
        "lost_with_the_power": "lost in a power cut",
    }
    rows = []
    for fact in result["facts"]:
        losses = [spread_text(spread(fact.get(name, [])), "{:,.0f}".format) for name in heads if name != "rates"]
        rows.append([fact["title"], spread_text(spread(fact["rates"])), *losses])
    rows += [[title, "not installed", *["–"] * 4] for title in result["missing"]]
    columns, runs = ["way", *heads.values()], len(result["facts"][0]["rates"])
    caption = f"{result['writers']} processes × {result['lines']:,} lines; {describe_runs(runs)}."
    if result["no_power_cuts"]:
        caption += f" No power was cut: {result['no_power_cuts']}"
    return "\n\n".join([table(columns, rows), caption])


def _compare_medians(title: str, ours: list[float], theirs: list[float]) -> list[str]:
    """Return a row with both figures, and the ratio of the two medians that it shows."""
    return [title, spread_text(spread(ours)), spread_text(spread(theirs)), f"{format_ratio(median(ours) / median(theirs))} ×"]


def jetstream(result: Result) -> str:
    """The library beside JetStream in both of its modes."""
    rows = []
    for fact in result["facts"]:
        rates = fact["rates"]
        row = [fact["title"], spread_text(spread(rates["votesync"]))]
        for mode in ("synced", "default"):
            row += _compare_medians(mode, rates["votesync"], rates[mode])[2:] if mode in rates else ["–", "–"]
        rows.append(row)
    columns = ["messages a second", "votesync", "JetStream, `sync_interval: always`", "ratio", "JetStream's default", "ratio"]
    runs = describe_runs(len(result["facts"][0]["rates"]["votesync"]))
    caption = f"{result['versions']}; {runs}; {result['seconds']:g} s each. A ratio is that of the two medians."
    return f"{table(columns, rows)}\n\n{caption}"


def split_append(result: Result) -> str:
    """Return the duration and the processor times of one `append`, from the first row of the comparison with JetStream."""
    alone = result["facts"][0]
    durations = [1e6 / rate for rate in alone["rates"]["votesync"]]
    figures = {
        "from the call until it returns": durations,
        "processor time of the client": alone["cpu_us"]["votesync"],
        "processor time of a client on a plain socket instead": alone["cpu_us"]["plain"],
        "processor time of the leader": [leader for leader, *_ in alone["nodes_cpu_us"]],
        "processor time of each follower": [mean(followers) for _, *followers in alone["nodes_cpu_us"]],
    }
    rows = [[what, spread_text(spread(values))] for what, values in figures.items()]
    return f"{table(('one `append`', 'µs'), rows)}\n\n{describe_runs(len(durations)).capitalize()}."


def render_load_curves(result: Result) -> str:
    """Return tables with a row for each size. It ends with the rate at the highest load, divided by the best of the row."""
    parts = []
    for title, sizes in result["curves"].items():
        rows = []
        for size, loads in sizes.items():
            rates = list(map(spread, loads.values()))
            best = max(rate.median for rate in rates)
            rows.append([size, *map(spread_text, rates), f"{rates[-1].median / best:.2f}"])
        parts += [f"{title}:", table(["message", *loads, "last ÷ best"], rows)]
    return "\n\n".join([*parts, f"Messages a second; {describe_runs(result['runs'])}."])


def docker_up(result: Result) -> str:
    """The seconds that a user waits for each command, beside those of Compose."""
    parts = []
    for project, runs in result["projects"].items():
        ours = runs["votesync"]
        theirs = runs["compose"]
        rows = [_compare_medians(step, [run[step] for run in ours], [run[step] for run in theirs]) for step in ours[0]]
        parts.append(table((project, "votesync, s", "Compose, s", "ratio"), rows))
    return "\n\n".join([*parts, f"{result['versions']}; {describe_runs(len(ours))}."])


def docker_sizes(result: Result) -> str:
    """`up` and `down` beside those of Compose, and the processor time of the idle cluster."""
    rows = []
    for point in result["points"]:
        runs = point["repetitions"]
        row = [str(point["nodes"])]
        for command in ("up", "down"):
            _, *cells = _compare_medians(command, [run[command] for run in runs], [run[f"compose {command}"] for run in runs])
            row += cells
        rows.append([*row, f"{runs[0]['idle']:.2f}"])
    columns = ("nodes", "`up`, s", "`compose up`, s", "ratio", "`down`, s", "`compose down`, s", "ratio", "idle, cores")
    return f"{table(columns, rows)}\n\n{result['versions']}; {describe_runs(len(runs))}. The idle cost is measured once."


def render_backups(result: Result) -> str:
    """Return a column for each system and size."""
    columns = result["columns"]
    rows = []
    for name in next(iter(columns.values())):
        rows.append([name, *(spread_text(spread(figures[name])) if name in figures else "–" for figures in columns.values())])
    return (
        f"{table(('', *columns), rows)}\n\netcd {result['etcd']}; {describe_runs(result['runs'])}. A restore is measured once."
    )


def render_commands(result: Result) -> str:
    """Return the seconds of each command on each log, and the most memory that it took on any of them."""
    logs = result["columns"]
    rows = [["rounds", *(f"{log['rounds']:,}" for log in logs), ""]]
    for name in dict.fromkeys(name for log in logs for name in log["rows"]):
        figures = [log["rows"].get(name, {}) for log in logs]
        peak = max((each["peak_mb"] for each in figures if "peak_mb" in each), default=None)
        cells = ["failed" if each.get("has_failed") else short(each.get("seconds"), 2) for each in figures]
        rows.append([f"`{name}`", *cells, short(peak, 1)])
    heads = [f"{log['engine']}, {log['messages']:,} × {log['size']:,} B" for log in logs]
    runs = "Each figure is from a single run" if result["runs"] == 1 else f"Medians of {result['runs']} runs; `down` runs once"
    return f"{table(('seconds', *heads, 'peak MB'), rows)}\n\n{runs}."


RENDERERS: Mapping[str, Callable[[Result], str]] = {
    "writers": writers,
    "jetstream": jetstream,
    "compare": ratios,
    "systems": all_systems,
    "append": split_append,
    "loops": facts,
    "round-cost": round_totals,
    "nodes": curve,
    "sizes": curve,
    "load": render_load_curves,
    "sessions": curve,
    "leader": facts,
    "long-log": long_log,
    "start": facts,
    "commands": render_commands,
    "backup": render_backups,
    "docker-up": docker_up,
    "docker-fresh": docker_up,
    "docker-sizes": docker_sizes,
    **dict.fromkeys(("failover", "send", "top", "live"), facts),
}
# The parts that show the result of a benchmark with another name.
FURTHER_PARTS = {"systems": "compare", "append": "jetstream"}


def render(name: str, result: Mapping[str, Any]) -> str:
    """Return all tables of a benchmark's result, below the machine that it ran on."""
    parts = [name, *(part for part, benchmark in FURTHER_PARTS.items() if benchmark == name)]
    return "\n\n".join([machine_line(dict(result)), *(RENDERERS[part](dict(result)) for part in parts)])
