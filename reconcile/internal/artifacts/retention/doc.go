// Package retention is the controller extension that deletes unreferenced content from the registry.
//
// Each run is a database row that moves through these states: "looking" scans the registry, "planned" waits
// for an operator to confirm the plan, "deleting" deletes the planned manifests, and "collecting" has the
// registry free unreferenced blobs. The registry.retain reconciler does the work, so any controller can
// resume a run. With [Config.Automatic], the controller confirms its own daily plan. While the registry's disk is low, it also
// starts a run without a grace period after each build. [StartErasure] starts one for the modules of a deleted tenant.
//
// # What is retained
//
// [Make] computes the plan as a pure function. A digest is needed if it appears in a node's desired, pushed, applied
// or previous declaration, in a module's current manifest, or in one of the installer's builds. Each module's newest
// manifests and imported images are retained too. Everything else is deleted once it has been unneeded for a grace
// period. Registries do not report ages, so a daily scan records in mesh.unneeded when content first became unneeded.
//
// References are found by scanning documents for digests, because a list of fields would become wrong when a field is
// added. Imported images are deleted only on request, and never while tagged: an air-gapped mesh has no other copy.
//
// # Concurrent builds
//
// A builder does not push an image that the registry already has, and references it from a manifest moments later.
// That image may be old and unreferenced, so a grace period cannot protect it, and a module's content must not be
// deleted during its build. Each batch of deletions blocks new build requests for about two seconds
// (builds.HoldRequests) and skips modules built since the plan was confirmed. Other new references can only come from
// a build result or a setting, so each batch also locks assignments and re-reads the references.
//
// This makes --grace 0 safe, unless the registry stalls: a batch releases the lock after ten seconds, and a deletion
// that the registry executes later can remove an image that a new build reuses.
//
// Deletion is by digest and idempotent, so an interrupted batch is repeated. A manifest is deleted before the content
// it references, so every manifest that still resolves is complete. A scan that overlaps a deletion is repeated,
// because it may have seen an index without its platforms.
//
// # Limits
//
// A run stops if a planned item becomes needed. No base image is deleted while a build runs. No plan is made during a
// move, or while a needed manifest is missing, because its artifacts would look unused. Mesh's registry spares blobs
// that a builder used within the grace period or the last hour. The hour does not apply to the blobs of a deleted manifest that no
// unfinished build can have used. If an import relies on such a blob, the registry refuses its manifest, and it must be repeated.
package retention
