"""The console during the wait of an upgrade."""

import clients
import servers
import upgrading
from browser import expect


def the_cluster_page_shows_the_wait_until_the_upgrade_is_finished(make_cluster, new_tab):
    cluster = make_cluster()
    [member] = upgrading.configure(cluster, 1, "encrypt = true")
    upgrading.run_older_build(cluster, member, 29)
    servers.start(cluster, [member])
    tab = new_tab(member.api)
    tab.open("cluster")
    tab.log_in(clients.ACCESS_KEY, clients.SECRET_KEY)
    tab.sees("or with anabranch upgrade finish")
    tab.sees("the older build rejects the key cluster.encrypt")
    upgrading.operator(member).output("upgrade", "finish")
    expect(tab.page.get_by_text("You can still roll back")).to_have_count(0)
