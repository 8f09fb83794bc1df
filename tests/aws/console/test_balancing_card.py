"""The splits and moves on the cluster page."""

from browser import expect
from data_commands import Commands


def the_cluster_page_shows_a_pause_and_the_moves_that_wait_for_its_end(start_cluster, new_tab):
    cluster = start_cluster("--stream", "orders:12")
    api = cluster.nodes[1].api
    Commands(api).output("balance", "pause")
    cluster.add()
    tab = new_tab(api)
    tab.open("cluster")
    tab.sees("Balancing is paused until anabranch balance resume")
    tab.sees("left to copy, in")
    Commands(api).output("balance", "resume")
    cluster.wait_settled()
    expect(tab.page.get_by_text("Balancing is paused")).to_have_count(0)
