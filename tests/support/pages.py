"""The data of the page for a made-up run."""

from votesync_cli.views.timeline.diagram import draw_timeline
from votesync_cli.views.timeline.recorded_page import RecordedPage

NO_SERVER = """
  globalThis.fetch = async () => Response.json({ can: true });
  globalThis.EventSource = class extends EventTarget {
    constructor() { super(); globalThis.stream = this; }
    close() {}
  };
"""


def page_data(maker, recording=None):
    """Return what `timeline --html` puts into the page of a `FakeCluster`."""
    recording = recording or maker.recording()
    diagram = draw_timeline(recording)
    rounds = range(min(recording.traces, default=0), max(recording.traces, default=-1) + 1)
    page = RecordedPage(diagram, recording.events, rounds, maker.file_lines())
    return {"rounds": page.build_rows(diagram, recording.rounds_by_offset), **page.finish("title", ())}
