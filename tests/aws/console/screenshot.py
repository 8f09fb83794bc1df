"""`cargo xtask screenshot`: the pictures of the console under load and of a trace, from real nodes."""

import subprocess
import time
from pathlib import Path

import shop
from data_commands import Commands
from jaeger import Jaeger, trace_a_forwarded_put

IMAGES = Path(__file__).resolve().parents[3] / "docs/images"
RESHARDS = [("split", 0), ("split", 2), ("merge", 1), ("split", 0), ("split", 2)]
# Spreads the reshards over time, and lets the rates settle.
PAUSE_SECONDS = 15


def the_shard_map_is_photographed(start_node, new_tab):
    node = start_node("--stream", "orders:2")
    with Commands(node.api) as commands, shop.traffic(node.api, "orders", 2100, hot_share=0.33):
        commands.start("consume", "orders", "--group", "billing", stdout=subprocess.DEVNULL)
        for change, nth in RESHARDS:
            time.sleep(PAUSE_SECONDS)
            shop.reshard(node.api, "orders", change, nth)
        tab = new_tab(node.api, viewport={"width": 1360, "height": 710}, device_scale_factor=1.5)
        tab.open("streams/orders")
        tab.sees(shop.HOT_KEY)
        tab.page.wait_for_timeout(PAUSE_SECONDS * 1000)
        tab.page.screenshot(path=IMAGES / "console.png")


def a_trace_is_photographed_in_jaeger(browser, tmp_path):
    with Jaeger() as jaeger:
        trace_a_forwarded_put(jaeger, tmp_path)
        [trace] = jaeger.traces("shop")
        page = browser.new_page(viewport={"width": 1360, "height": 470}, device_scale_factor=1.5, timezone_id="UTC")
        page.goto(f"{jaeger.ui}/trace/{trace['traceID']}?uiEmbed=v0&uiTimelineHideMinimap=1")
        page.get_by_text("log.sync").first.wait_for()
        # The font of these icons is on another host, which the browser cannot resolve.
        page.add_style_tag(content=".anticon { visibility: hidden }")

        # Widen the column of names.
        page.locator("[class$='Resizer--dragger']").hover(force=True)
        page.mouse.down()
        page.mouse.move(520, 200, steps=5)
        page.mouse.up()
        page.mouse.move(0, 0)
        page.screenshot(path=IMAGES / "trace.png")
