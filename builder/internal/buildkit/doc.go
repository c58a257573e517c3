// Package buildkit builds Dockerfiles on a BuildKit daemon.
//
// [Prepare] converts a Dockerfile to BuildKit's build graph (LLB) in this process and applies Mesh's policy to every
// operation, so no Dockerfile directive or build argument can override it. [Build.Image], [Build.Layers] and [Build.Files] run the
// graph. The daemon never contacts a registry: base images and results travel over the client's session.
//
// # Editing the graph
//
// Frontend options could not do the following:
//
//   - Separate caches by repository. A cache key covers neither secret values nor cache mount contents, so copying
//     another repository's Dockerfile would return its results. Each step gets an optional, absent secret named after
//     the repository, which changes the key. Cache mount IDs get the same prefix. Copies stay shared, because their
//     key is their content.
//   - Supply a CA bundle and mirrors. They are added as secrets, which enter neither layers nor history.
//   - Resolve exactly the images in use, including those named by ONBUILD.
//
// # Timestamps
//
// BuildKit's rewrite-timestamp recompresses every non-base layer in every build and only logs failures. The builder
// instead exports uncompressed layers, resets their times and compresses them in one pass, and skips layers that the
// registry has. This costs cache space.
//
// Web servers derive cache validators from file times, so a changed file needs a later one. Each layer gets the time of
// the last commit that changed what its step, or an earlier one, reads from the build context. The commit's own time
// would change every layer, and restart containers whose image did not change. A build with a network keeps its file
// times, because it is not reproducible anyway.
//
// The Dockerfile counts as an input of every step, because removing a step can uncover an older file. Settings such as
// ENV and CMD after the last step do not count, so nodes need not pull the layers again. They do count if a step
// copies the Dockerfile's directory, or if the git server omits old files from the history and will not send them
// afterwards. The builder fetches up to 1,000 commits to find these times.
//
// Steps see the context with a constant time, which keeps it out of their results and cache keys. With a network or a
// cache mount they see the current time, or cargo and make would consider changed sources older than their cached
// output.
//
// # Image format
//
// Images record their format as the toolchain "buildkit-1", which older releases ignore. A new recipe version would
// stop an old builder from building its successor, and an old controller would report those modules as behind
// forever.
package buildkit
