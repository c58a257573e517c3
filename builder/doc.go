// Package builder runs build jobs. For each [schema.Job] it clones the repository, builds the module's
// artifacts, publishes a manifest and returns a [schema.Result].
//
// # Phases
//
// A build goes through the phases in [schema.Phases]:
//
//	clone     resolve the ref and fetch its commit into a new build directory
//	read      parse module.json; stop here if the inputs are unchanged
//	plan      determine and validate the inputs of each artifact
//	build     build each artifact in the build directory
//	verify    recompute the digests, then compose and validate the manifest
//	publish   push images, blobs and the manifest, and read it back by digest
//	announce  send the result (done by [Worker])
//
// Nothing is published until every artifact is built. The manifest is pushed last, which is the commit point.
// A crashed build leaves only its directory, which the next start removes, and possibly unreferenced blobs.
//
// # Reproducibility
//
// The output depends only on the git tree at the module's path, the module's inputs and the recipe (see
// package recipe). Files are read from git objects instead of a checkout, archives and layers are packed
// deterministically (see package archive), compilers run with a fixed environment and no network, and image
// layers get fixed timestamps. The same commit therefore produces the same digests on any builder, unless a
// step had network access, which the provenance records. The builder's name, times and paths appear in the
// result, never in the manifest.
//
// # Failures
//
// [Builder.Build] returns no error. The result of a failed build has a reason code, a message and a remedy.
// Cancelling the context produces the outcome "cancelled". [Worker] does not send that result if the cause
// was a lost delivery, because another builder then has the job.
//
// # Queue
//
// [Worker] consumes one job at a time and acknowledges it only after the broker has confirmed the result. If
// a delivery is lost, its build continues for a grace period and is reused when the job is redelivered. See
// docs/design/builds.md.
package builder
