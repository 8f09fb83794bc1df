"""The mirror and the export do not take a page without an iterator for the end of a shard."""

import pytest
from kinesis_proxy import Proxy
from mirroring import STREAM, Mirror, Stream


@pytest.fixture
def source(own_node):
    return Stream(own_node.api).create(1)


@pytest.fixture(params=["one empty page", "all full pages"])
def mirror(request, source, start_node, tmp_path):
    """It reads pages of 20 records, and some of them lack their iterator."""
    is_once = request.param == "one empty page"
    target = start_node("--no-limits", "--groups=1", data_dir=tmp_path / "target")
    cut = []

    def get(request, forward):
        page = forward(request | {"Limit": min(request["Limit"], 20)})
        if len(page.get("Records", [])) < 20 or page.get("ChildShards"):
            return page
        if not is_once:
            cut.append(page.pop("NextShardIterator"))
        elif not cut and page["Records"][-1]["Data"] == "MzkuMA==":
            cut.append(page.pop("NextShardIterator"))
            page["Records"] = []
        return page

    with Proxy(source.api) as proxy, Mirror(proxy.api, target.api, tmp_path) as commands:
        proxy.hooks["GetRecords"] = get
        yield commands
    assert cut


@pytest.mark.parametrize("is_closed", [False, True], ids=["open", "closed"])
@pytest.mark.parametrize("command", ["mirror", "export"])
@pytest.mark.slow
def all_records_behind_the_page_are_copied(source, mirror, tmp_path, command, is_closed):
    source.write(rounds=4, aggregates=False)
    if is_closed:
        source.split(0)
    source.write(rounds=1, aggregates=False)

    if command == "mirror":
        mirror.catch_up()
    else:
        mirror.output("export", STREAM, tmp_path / "export", "--source", mirror.source)
        mirror.output("import", tmp_path / "export", "--target", mirror.target, "--state", mirror.state)
    assert Stream(mirror.target).read() == source.written
