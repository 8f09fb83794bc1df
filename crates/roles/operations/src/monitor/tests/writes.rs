use super::{catalog, survey};
use anabranch_admin_api::Writes;
use anabranch_types::NodeId;

#[test]
fn with_one_node_of_three_down_every_finding_reports_the_risk_and_the_same_remedy() {
    let survey = survey(&catalog(3), [Some(9), Some(9), None]);
    let findings = survey.health().findings;
    assert_eq!(findings.len(), 3);
    for finding in &findings {
        assert_eq!(finding.writes, Writes::AtRisk, "{finding:?}");
        assert!(finding.remedy.as_ref().unwrap().starts_with("start the nodes that are down"), "{finding:?}");
    }
    assert_eq!(survey.unwritable_streams(&findings), Vec::<String>::new());
}

#[test]
fn after_a_lost_majority_every_finding_has_the_recovery_as_its_remedy() {
    let survey = survey(&catalog(3), [Some(9), None, None]);
    let health = survey.health();
    assert!(health.findings.iter().map(|finding| &finding.text).eq(&health.problems));
    for finding in &health.findings {
        assert_eq!(finding.writes == Writes::Fail, !finding.text.contains("the catalog"), "{finding:?}");
        assert!(finding.remedy.as_ref().unwrap_or(&finding.text).contains("--lost-nodes 2,3"), "{finding:?}");
        assert!(!finding.text_for_user(|_| false).contains("orders"), "{finding:?}");
    }
    assert_eq!(survey.unwritable_streams(&health.findings), ["orders"]);
}

#[test]
fn a_full_disk_is_a_risk_and_stops_writes_once_another_node_is_down() {
    for (third, expected) in [(Some(9), Writes::AtRisk), (None, Writes::Fail)] {
        let mut survey = survey(&catalog(3), [Some(9), Some(9), third]);
        assert_eq!(survey.writes_of_node(NodeId(2)) == Writes::Continue, third.is_some());
        survey.reports.get_mut(&NodeId(2)).unwrap()[0].refuses_writes = true;
        assert_eq!(survey.writes_of_node(NodeId(2)), expected);
    }
}
