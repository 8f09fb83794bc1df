"""`cargo xtask screenshot`: the README's picture of the console, from a real node under load."""

import subprocess
import time
from pathlib import Path

import shop
from data_commands import Commands

PICTURE = Path(__file__).resolve().parents[3] / "docs/images/console.png"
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
        tab.page.screenshot(path=PICTURE)
