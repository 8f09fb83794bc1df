//! Copies restored objects to the names that their shard expects.
//!
//! A takeover must guess the generation of objects that are missing between two generations. An operator restores them
//! under their own names, where a shard that has guessed wrong does not look.

use super::Tier;
use super::lookup::Lookup;
use super::objects::{Fault, READ_BACK_BYTES, TierObjects};
use anabranch_shard::{BuiltObject, ObjectBuilder, ObjectHeader, ObjectName, ObjectSearch};

/// Copies the first of the objects that `search` has not found, if another generation has all of them. Returns its bytes
/// before compression. The original stays, as an unused object.
pub(super) async fn copy_from_other_generation(
    tier: &Tier,
    Lookup { key, row, .. }: &Lookup,
    search: &ObjectSearch,
) -> Result<Option<u64>, Fault> {
    let is_recovered = row.runs().any(|(run, _)| run.generation > 0);
    let is_own = row.run_of(search.lowest()).source.is_none();
    if !is_recovered || !is_own || !tier.status.may_write() {
        return Ok(None);
    }

    let name = tier.objects.name(*key, row, search.lowest());
    let Some(original) = tier.objects.original_of(name, search).await? else { return Ok(None) };
    if tier.objects.get(&name.key(), 0..1).await?.is_some() {
        return Ok(None);
    }

    let _slot = tier.uploads.acquire().await.expect("the semaphore is never closed");
    let charge = tier.memory.charge(tier.object_bytes as usize + READ_BACK_BYTES);
    let _charge = charge.map_err(|spent| spent.to_string())?;
    let object = match tier.objects.renamed(&original, name).await {
        Err(Fault::Unreadable { reason, .. }) => {
            tracing::warn!(reason, to = name.key(), "cannot copy a restored object of the tier to its shard");
            return Ok(None);
        }
        built => built?,
    };
    tier.objects.upload(&object).await.map_err(|error| error.to_string())?;
    tracing::warn!(from = original.name.key(), to = name.key(), "copied a restored object of the tier to its shard");
    Ok(Some(object.plain_bytes))
}

impl TierObjects {
    /// The object with the number of `name` in a generation that fills the whole hole of a failed `search`. Objects of a
    /// lost history have the same numbers, but end with another record.
    async fn original_of(&self, name: ObjectName, search: &ObjectSearch) -> Result<Option<ObjectHeader>, Fault> {
        let hole = search.candidates();
        let source = (name.cluster, name.stream);
        let folders = self.generations(source, name.shard, hole.start, |other| other != name.generation).await?;

        for folder in folders.iter().filter(|folder| !hole.is_empty() && folder.end >= hole.end) {
            let first = self.header(folder.name(hole.start)).await?.ok();
            let last = self.header(folder.name(hole.end - 1)).await?.ok();
            let Some((first, last)) = first.zip(last) else { continue };
            if first.previous == search.after() && last.last() == search.through() {
                return Ok(Some(first));
            }
        }
        Ok(None)
    }

    /// The header has the object's name, so a copy of the bytes would be corrupt.
    async fn renamed(&self, original: &ObjectHeader, name: ObjectName) -> Result<BuiltObject, Fault> {
        let mut builder = ObjectBuilder::new(name, original.previous, original.earlier_bytes);
        for page in original.pages() {
            if page.is_gap() {
                builder.add_gap(page.last().counter);
            } else {
                builder.add(&self.chunks(original, page).await?);
            }
        }
        Ok(builder.finish(original.last()).ok_or_else(|| format!("{} has too many pages", original.name.key()))?)
    }
}
