"""The time until a consumer loses records."""

import clients
from browser import expect
from lease_tables import LeaseTable
from skipped_time import HOUR, SkippedTime


def a_stopped_application_shows_its_time_left_on_every_page(monkeypatch, start_node, new_tab, tmp_path):
    time = SkippedTime(tmp_path, monkeypatch)
    node = start_node("--stream=orders:2", environment=time.environment)
    client = clients.kinesis(node.api)
    first, last = (
        client.put_record(StreamName="orders", PartitionKey="k", ExplicitHashKey="0", Data=data)["SequenceNumber"]
        for data in "ab"
    )
    LeaseTable(node.api, "billing").checkpoint(first)
    LeaseTable(node.api, "shipping").checkpoint(last)
    LeaseTable(node.api, "partial").checkpoint(first).checkpoint("LATEST", "shardId-000000000001")
    time.skip(19 * HOUR)

    tab = new_tab(node.api)
    tab.open("consumers")
    for name, left in {"billing": "5 h", "shipping": "24 h", "partial": "At most 5 h"}.items():
        expect(tab.page.get_by_role("row", name=name).get_by_role("cell", name=left, exact=True)).to_be_visible()
    tab.open("consumers/kcl/billing?stream=orders")
    left = tab.page.get_by_role("definition").filter(has_text="until it loses records")
    expect(left).to_have_text("5 huntil it loses records, without progress")
    tab.open()
    expect(tab.link("billing is 19 h behind")).to_contain_text("it loses records within 5 h")

    time.skip(10 * HOUR)
    tab.open("consumers/kcl/billing?stream=orders")
    expect(tab.page.get_by_role("heading", name="Possibly lost records")).to_be_visible()
    expect(tab.page.get_by_role("table").last.get_by_role("row")).to_have_count(2)


def a_shutdown_takes_nothing_from_the_time_left(monkeypatch, start_node, new_tab, tmp_path):
    time = SkippedTime(tmp_path, monkeypatch)
    node = start_node("--stream=orders:1", environment=time.environment)
    client = clients.kinesis(node.api)
    first, _ = (client.put_record(StreamName="orders", PartitionKey="k", Data=data)["SequenceNumber"] for data in "ab")
    LeaseTable(node.api, "billing").checkpoint(first)
    node.stop()
    time.skip(62 * HOUR)
    node.start()

    tab = new_tab(node.api)
    tab.open("consumers")
    expect(tab.page.get_by_role("row", name="billing").get_by_role("cell", name="24 h", exact=True)).to_be_visible()
