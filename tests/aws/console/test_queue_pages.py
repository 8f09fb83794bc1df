"""The views of queues and channels, and a stream's links to them."""

import clients
from browser import LAPTOP, PHONE, expect
from channels.archive import Store, create_channel, create_stream
from data_commands import Commands, numbered

MARKUP = '<img src="/missing.png" onerror="console.error(1)">'


def _audit(tab):
    for size, theme in [(PHONE, "light"), (PHONE, "dark"), (LAPTOP, "dark"), (LAPTOP, "light")]:
        tab.page.set_viewport_size(size)
        tab.page.emulate_media(color_scheme=theme)
        tab.audit()


def _has(tab, name, value):
    expect(tab.page.locator(".stats div", has=tab.page.get_by_text(name, exact=True))).to_contain_text(f"{name}{value}")


def dead_letters_need_attention_until_they_are_restored_or_discarded(own_node, new_tab):
    run, tab = Commands(own_node.api), new_tab(own_node.api)
    create_stream(own_node.api, "orders")
    tab.open("queues")
    tab.sees("No queues yet")
    tab.act("Create queue", {"Name": "invoices", "stream": "orders", "timeout": "0", "Deliveries": "1"})
    for key, data in [(MARKUP, MARKUP), ("customer-7", '{"order": "A-1042", "note": "' + "x" * 500_000)]:
        clients.kinesis(own_node.api).put_record(StreamName="orders", PartitionKey=key, Data=data)
    _has(tab, "Visible", 2)
    run.output("queue", "receive", "invoices", "--count", 2, "--wait", 20)
    tab.open("queues?q=ORD")
    expect(tab.page.locator("td .badge")).to_have_text("2")
    _audit(tab)
    tab.open()
    tab.link("invoices has 2 dead letters").click()
    tab.click("Load a sample")
    expect(tab.page.get_by_role("cell", name=MARKUP)).to_have_count(2)
    _audit(tab)
    tab.page.get_by_role("row", name="customer-7").get_by_role("button", name="Restore").click()
    tab.click("Restore")
    _has(tab, "Dead letters", 1)
    assert b"A-1042" in run.output("queue", "receive", "invoices", "--ack", "--visibility-timeout", "1h", "--wait", 20)
    tab.act("Discard this dead letter", {"to confirm": "invoices"})
    _has(tab, "Dead letters", 0)
    tab.act("Change", {"Deliveries": "0"})
    tab.sees("No limit")
    tab.open()
    tab.sees("Nothing needs attention")
    tab.open("streams/orders")
    tab.link("invoices").click()
    tab.expects_failed_requests = True
    tab.act("Delete", {"to confirm": "invoices"})
    tab.sees("No queues yet")
    tab.page.go_back()
    tab.sees("This queue does not exist")


def a_failing_channel_needs_attention_and_shows_its_cause(start_node, new_tab):
    with Store() as store:
        node = start_node("--call-limits", environment=store.variables)
        run, tab = Commands(node.api), new_tab(node.api)
        tab.open("channels")
        tab.sees("No channels yet")
        _audit(tab)
        store.is_down = True
        run.output("stream", "create", "orders", "--on-demand")
        create_channel(node.api, "orders")
        run.output("put", "orders", stdin=numbered(range(20)) + b"not json\n")
        tab.sees("Failing")
        _audit(tab)
        tab.open()
        tab.sees("orders-archive is failing")
        tab.link("orders-archive is failing").click()
        tab.sees("Delivery fails")
        _audit(tab)
        store.is_down = False
        _has(tab, "Delivered", 20)
        # More calls than the account's rate allows.
        tab.page.evaluate("for (let i = 0; i < 20; i++) dispatchEvent(new Event('refresh'))")
        tab.open()
        tab.link("orders-archive has written 1 dead letter in the last 15 minutes").click()
        tab.act("Freshness", {"Freshness": "120"})
        tab.sees("120 seconds")
        tab.expects_failed_requests = True
        tab.act("Delete", {"to confirm": "orders-archive"})
        tab.sees("No channels yet")


def lag_needs_attention_and_missing_numbers_are_not_taken_for_health(start_node, new_tab):
    def rewrite(route):
        if route.request.headers["x-amz-target"] not in ("Console.ListQueues", "Console.ListChannels"):
            return route.fallback()
        [body] = route.fetch().json()
        return route.fulfill(json=[body | {"counts": changes and body["counts"] | changes}])

    with Store() as store:
        node = start_node(environment=store.variables)
        create_stream(node.api, "orders")
        create_channel(node.api, "orders")
        Commands(node.api).output("queue", "create", "invoices", "--stream", "orders")
        tab, changes = new_tab(node.api), {"lagMillis": 600_000, "oldest": 0}
        # A real lag would take minutes to build up.
        tab.page.route(f"{node.api}/", rewrite)
        tab.open()
        expect(tab.link("orders-archive is lagging")).to_contain_text("10 min behind")
        expect(tab.link("invoices")).to_contain_text("days behind")
        _audit(tab)
        changes = {"deadLetters": 7}
        tab.sees("invoices has 7 dead letters")
        # Those of the channel are not recent.
        expect(tab.link("orders-archive")).to_have_count(0)
        changes = None
        tab.sees("Could not check 1 queue or 1 channel")
        tab.page.unroute_all(behavior="ignoreErrors")


def a_stream_shows_its_limits_and_its_distribution(own_node, new_tab):
    run, tab = Commands(own_node.api), new_tab(own_node.api)
    create_stream(own_node.api, "orders")
    tab.open("streams/orders")
    tab.sees("By partition key")
    tab.sees("The nodes' default")
    run.output("stream", "distribution", "orders", "auto")
    for options, text in [(["--write-bytes", "10MiB"], "Write 10 MiB/s"), (["--off"], "Off for this stream")]:
        run.output("stream", "limits", "orders", *options)
        tab.page.reload()
        tab.sees(text)
        tab.sees("Automatic, in no order")
        _audit(tab)
