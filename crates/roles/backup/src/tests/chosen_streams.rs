use super::*;
use crate::call::RestoreInfo;

/// A cluster in use, at a feature level that restores chosen streams. It accepts every name.
struct InUse(Cluster);

impl InUse {
    fn new(id: u128, generation: u8) -> Self {
        let cluster = Cluster::empty(id);
        cluster.0.borrow_mut().info.generation = generation;
        cluster.0.borrow_mut().info.streams = vec![StreamUid(8)];
        InUse(cluster)
    }
}

impl crate::Node for InUse {
    fn call(&self, message: Bytes) -> LocalBoxFuture<'_, Result<Bytes, BackupError>> {
        let reply = match unpack::<Call>(&message).expect("a call") {
            (Call::During(_), inner) => return self.call(inner),
            (Call::DescribeRestore, _) => {
                pack(&RestoreInfo { restores_streams: true, latest: None }, &pack(&(LEVEL_MIN, None::<u128>), &[]))
            }
            (Call::CheckStreams { .. }, _) => Bytes::new(),
            (Call::BeginStreamRestore { backup, generation, .. }, _) => {
                return self.0.call(pack(&Call::BeginRestore { backup, generation }, &[]));
            }
            (Call::AdoptStream { .. }, _) => pack(&StreamUid(9), &[]),
            (Call::ImportChunks(uid, _) | Call::SealShards(uid), _) if uid != StreamUid(9) => panic!("stream {uid}"),
            _ => return self.0.call(message),
        };
        Box::pin(std::future::ready(Ok(reply)))
    }
}

fn chosen(names: &[&str]) -> RestoreOptions {
    RestoreOptions { streams: names.iter().map(|name| (*name).to_owned()).collect(), ..RestoreOptions::default() }
}

#[tokio::test]
async fn a_deleted_stream_comes_from_the_newest_backup_that_has_it() {
    let (place, source) = (Place::new(), Cluster::with_chunks(5));
    place.create(&source, 0).await.expect("a backup");
    source.write(5);
    let last = place.create(&source, 0).await.expect("a backup").backup.id;
    source.0.borrow_mut().info.streams.clear();
    for _ in 0..2 {
        place.create(&source, 0).await.expect("a backup");
    }
    let target = InUse::new(1, 0);
    assert!(message(place.job().restore(&target, &chosen(&["typo"])).await).contains("has a stream named typo"));
    assert!(message(place.job().restore(&target, &chosen(&["orders", "typo"])).await).contains("has no stream typo"));
    let restored = place.job().restore(&target, &chosen(&["orders"])).await.expect("a free name");
    assert_eq!((restored.backup.id, restored.backup.tables, restored.generation), (last, 0, 1));
    assert_eq!(target.0.visible(), source.visible());
    assert!(place.repository.top().await.expect("listable").is_empty());
}

#[tokio::test]
async fn a_name_that_several_streams_have_had_needs_an_id() {
    let (place, options) = (Place::new(), CreateOptions { take_over: true, ..CreateOptions::default() });
    let (first, copy, second) = (Cluster::with_chunks(5), Cluster::with_chunks(9), Cluster::with_chunks(2));
    (copy.0.borrow_mut().info.id, second.0.borrow_mut().info.id) = (2, 3);
    second.0.borrow_mut().image = image(START.plus(std::time::Duration::from_millis(1)));
    place.create(&first, 0).await.expect("a backup");
    let wanted = place.job().create(&copy, options).await.expect("a backup").backup.id;
    let restored = place.job().restore(&InUse::new(4, 0), &chosen(&["orders"])).await.expect("one stream");
    assert_eq!(restored.backup.id, wanted);

    let newest = place.job().create(&second, options).await.expect("a backup").backup.id;
    let target = InUse::new(4, 0);
    let error = message(place.job().restore(&target, &chosen(&["orders"])).await);
    assert!(error.contains(&format!("--id {wanted} has 9 records")), "{error}");
    assert!(error.contains(&format!("--id {newest} has 2 records")), "{error}");
    place.job().restore(&target, &RestoreOptions { id: Some(wanted), ..chosen(&["orders"]) }).await.expect("chosen");
    assert_eq!(target.0.visible(), copy.visible());
}

#[tokio::test]
async fn the_generation_is_above_both_clusters_and_leaves_some_for_disasters() {
    let (place, source, options) = (Place::new(), Cluster::with_chunks(3), chosen(&["orders"]));
    source.0.borrow_mut().info.generation = 5;
    place.create(&source, 0).await.expect("a backup");
    for (own, expected) in [(0, 6), (0, 7), (20, 21), (99, 100)] {
        let restored = place.job().restore(&InUse::new(2, own), &options).await.expect("a free name");
        assert_eq!(restored.generation, expected);
    }
    let drill = RestoreOptions { generation: Some(127), ..options.clone() };
    for options in [options, drill] {
        assert!(message(place.job().restore(&InUse::new(2, 0), &options).await).contains("above 100"));
    }
    assert_eq!(place.restore(&Cluster::empty(3), None).await.expect("an empty cluster").generation, 101);
}

#[tokio::test]
async fn a_cluster_that_takes_a_stream_does_not_take_the_location() {
    let (place, target) = (Place::new(), InUse::new(2, 0));
    place.create(&Cluster::with_chunks(3), 0).await.expect("a backup");
    place.job().restore(&target, &chosen(&["orders"])).await.expect("a free name");
    assert!(message(place.create(&target.0, 0).await).contains("another cluster"));

    let heir = InUse(Cluster::empty(3));
    place.restore(&heir.0, None).await.expect("an empty cluster");
    place.job().restore(&heir, &chosen(&["orders"])).await.expect("a free name");
    place.create(&heir.0, 0).await.expect("it was restored from here");
}
