"""The console's short test, for the fast tier."""

from browser import expect


def a_newcomer_opens_the_node_creates_a_stream_and_sees_a_record(own_node, new_tab):
    tab = new_tab(own_node.api)
    tab.page.goto(own_node.api)
    tab.sees("Create your first stream")
    tab.act("Create stream", {"Name": "greetings"})
    expect(tab.link("Shard 0")).to_be_visible()
    tab.act("Put record", {"Partition key": "me", "Data": "hello"})
    tab.link("Records").click()
    expect(tab.column("preview")).to_have_text(["hello"])
    tab.audit()
