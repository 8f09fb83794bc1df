"""The alert rules, and the metrics that they and the dashboards use. test_prometheus.py runs a real Prometheus."""

import re

import cluster as clusters
import programs
import reading
import yaml

RULES = programs.ROOT / "deploy/prometheus/alerts.yaml"
RULE_TESTS = RULES.with_name("alerts.test.yaml")


def the_rules_are_valid():
    assert "SUCCESS" in programs.run(programs.promtool(), "check", "rules", RULES).stdout


def the_rules_pass_their_unit_tests():
    assert "SUCCESS" in programs.run(programs.promtool(), "test", "rules", RULE_TESTS).stdout


def every_alert_has_a_unit_test_and_a_runbook_entry():
    groups = yaml.safe_load(RULES.read_text())["groups"]
    alerts = [rule for group in groups for rule in group["rules"] if "alert" in rule]
    cases = [case for test in yaml.safe_load(RULE_TESTS.read_text())["tests"] for case in test["alert_rule_test"]]
    entries = re.findall(r"^## (\w+)$", (programs.ROOT / "docs/operations/runbook.md").read_text(), re.MULTILINE)
    assert [rule["alert"] for rule in alerts] == entries
    assert {case["alertname"] for case in cases if "exp_alerts" in case} == set(entries)
    for rule in alerts:
        assert rule["annotations"]["runbook"] == f"docs/operations/runbook.md#{rule['alert'].lower()}"


def the_rules_and_dashboards_use_only_documented_metrics():
    documented = set(re.findall(r"`(anabranch_\w+)`", (programs.ROOT / "docs/reference/metrics.md").read_text()))
    for file in [RULES, *(programs.ROOT / "deploy/grafana").glob("*.json")]:
        used = {re.sub(r"_(bucket|sum|count)$", "", name) for name in re.findall(r"anabranch_\w+", file.read_text())}
        assert used and not used - documented, file


def the_metrics_of_a_node_pass_promtools_check(node, client, stream, shard):
    client.enable_enhanced_monitoring(StreamName=stream, ShardLevelMetrics=["ALL"])
    client.put_record(StreamName=stream, PartitionKey="k", Data=b"x")
    reading.shard_to_tip(client, stream, shard)
    metrics = clusters.page(node.api, "/metrics")
    assert "anabranch_shard_outgoing_records_total" in metrics
    programs.run(programs.promtool(), "check", "metrics", input=metrics)
