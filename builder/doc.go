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
// A promotion has no build phase. It reads the commit as production's module, and copies the artifacts of an environment's manifest.
//
// # Reproducibility
//
// The output depends only on the git tree at the module's path, the module's inputs and the recipe (see
// package recipe). Files are read from git objects instead of a checkout, archives and layers are packed
// deterministically (see package archive), compilers run with a fixed environment and no network, and image
// layers get their times from the git history. The same commit therefore produces the same digests on any
// builder, unless a step had network access, which the provenance records. The builder's name, times and paths
// appear in the result, never in the manifest.
//
// # Failures
//
// [Builder.Build] returns no error. The result of a failed build has a reason code, a message and a remedy.
// Cancelling the context produces the outcome "cancelled". [Worker] does not send that result if the cause was a lost
// delivery, because another builder then has the job.
//
// A build stops when its working directory or the container engine's disk runs short. In a container, the builder
// measures the engine's disks through its own root file system and /etc/hostname, so it needs no mount of the
// engine's data.
//
// # Queue
//
// A process may run several workers, each with its own [Builder] and connection. They share the working directory.
//
// [Worker] consumes one job at a time and acknowledges it only after the broker has confirmed the result. A lost
// connection or the broker's consumer timeout causes a redelivery. Aborting the build then would make long builds
// impossible, so it continues for a minute. If the same job comes back, it adopts the running build; otherwise the
// build stops without a result. The delivery limit of three still applies. Package reconcile/internal/artifacts/builds explains
// cancellation, and how jobs reach a suitable builder.
//
// # Toolchain and base images
//
// Each build resolves its base and toolchain tags again, and is not "unchanged" if one has moved. A toolchain image is
// copied to modules/builder/toolchain-<language>; builds use the last copy while its registry is unreachable. Its
// digest goes into the result, and the controller returns it with the next job. A job that verifies the current
// manifest uses the recorded digests instead of the tags.
//
// An image that the mesh built can be a toolchain or a base. Publishing moves the tag "newest" last, so builders
// resolve it without a controller, at the start of each build. Bases are recorded in the manifest, because the
// controller computes the recipe without the Dockerfile. Cycles are refused. The controller orders builds: one that
// runs too early fails with BaseNotPublished and names its base, and is sent again after that module's build.
//
// Packages plan, compile, toolchain and internal/buildkit explain how artifacts are built.
//
// # Storage
//
// Base layers are stored once and keep their digests. New layers are compressed with gzip, and only those that the
// registry lacks are uploaded. BuildKit must respond within 20 seconds. A build's clone, containers and volumes are
// removed when it ends, or when a killed builder restarts. The registry discards a partial upload when the connection
// closes, and an empty one after a day. The command "mesh-builder build" keeps its files in mesh-builder/ in the user's
// cache directory.
//
// # Servers of submodules and Git LFS
//
// The builder allows the host and port in the repository's URL, servers that this URL redirects to, and port 443 of
// that host if the URL uses SSH or has no port. The rules in docs/operations/build-network.md apply to the rest, and
// also refuse the mesh's own git server and the IPv6 metadata services of AWS and Google Cloud.
//
// # Where the time goes
//
// Half of a clone's time is decompression and a sixth is SHA-1; half of packing is SHA-256.
package builder
