// Package registry is the client for a mesh's OCI registry, which stores all build output: images,
// bundles, archives and module manifests. Builders, hosts and controllers all use it.
//
// # Repositories
//
//	modules/<module>                 module manifests, and the blobs of archives and bundles
//	modules/<module>/<artifact>      images that were built, mirrored or created from a bundle
//	modules/builder/toolchain-*      toolchain images; a tag marks the last one that each reference resolved to
//	modules/builder/upstream-images  cache of the external images that builds have used
//	carried/<host>/<path>            mapped images
//
// A mapped (or carried) image was loaded by the installer or imported by an operator. It takes
// precedence over the external image of the same name.
//
// Content is addressed by digest. Every manifest also gets the content tag m-<hex>, because
// garbage collectors remove untagged manifests. In this package, "document" means an OCI manifest
// or index.
//
// # Publishing
//
// [Client.PublishManifest] pushes the blobs, checks that every referenced image exists, and then
// pushes the manifest and reads it back. Pushing the manifest is the commit point: until then,
// readers cannot see the module. Publishing is idempotent, and content is never modified in place.
//
// # Access
//
// [Client] works with the embedded registry in package server and with other OCI registries.
// [Proxy] lets a local container engine pull without any certificates or tokens of its own.
//
// A token grants actions on repositories; see [Claims]. The mesh signs it, and it stays valid until
// the signing key is rotated, so nodes can pull while all controllers are down.
//
// Transient failures (connection errors, 429 and 5xx) are retried until the context is done or the
// retry limit is reached. Other errors are returned immediately. Transfers have an idle timeout but
// no limit on their total duration.
//
// Tests of [Client] run against both the embedded registry and Distribution 2.8; see
// registrytest.Each.
//
// # Deferred images
//
// The installer's package omits the layers of optional images. A registry refuses a manifest without its layers, so the
// image's name refers to a placeholder: an artifact with the manifest, the config and the release's URL. Resolving the
// name returns the image's own digest and downloads nothing. The first build that reads the image copies it into the cache
// of external images. Backups and registry moves copy only the placeholder, which a pull-through server would prevent.
//
// # External images
//
// External images share one repository, because builder tokens can push only below modules/. A registry refuses an
// index whose images it lacks. When platforms are omitted, the original index is stored as a blob and named as the
// reduced index's OCI subject. Retention keeps both while a manifest records the original digest.
//
// Docker Hub's rate limit counts manifest GET requests, but not HEAD requests. Mesh sends two GETs for the first use of
// an image's platform. Later uses by any builder, and the hourly check of upstream tags, send one HEAD, or none for a
// digest. TestUpstreamImageIsPulledOnce counts them.
package registry
