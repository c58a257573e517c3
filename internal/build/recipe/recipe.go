// Package recipe hashes the versions of the build rules and toolchains that a build uses. Hashing versions
// instead of image digests gives the same result whether or not a toolchain runs in a container.
//
// A module's hash covers only the languages that its bundles use. For example, upgrading Node does not make a
// Go module need a rebuild. The builder detects the languages from the source. Other callers read them from
// the module manifest.
//
// The package is separate from the builder so that the controller can compute the hash without linking the
// builder's dependencies.
package recipe

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/schema"
)

// Version is the version of the build rules. Avoid raising it: every module would need a rebuild, and running
// builders would refuse all jobs, including the job that builds their own upgrade. Prefer a version that
// covers only one kind of artifact, such as [ImageFormat].
const Version = "2"

// Go is the key for the Go toolchain's version in the map passed to [For]. The version must have the format
// of `go env GOVERSION`, which is also that of runtime.Version.
const Go = "go"

// Images is the pseudo-language name for Dockerfile builds. They use [ImageFormat] as their toolchain
// version.
const Images = "dockerfile"

// StaticServer is the pseudo-language name for the web server of static sites. Its version is the server's digest.
const StaticServer = "static-server"

// ImageFormat is the version of Mesh's Dockerfile build process. Change it when existing images must be
// rebuilt, which restarts their containers.
//
// Module manifests record this value as the toolchain version of BuildKit images. Images from Docker's
// classic builder have none. Unlike other toolchain versions, it is not hashed by [For], so that old and new
// controllers agree on the recipe hash.
const ImageFormat = "buildkit-1"

// For returns the recipe hash, "sha256:<hex>", for the given toolchain versions by language.
func For(used map[string]string) string {
	var b strings.Builder
	fmt.Fprintf(&b, "mesh build recipe %s\n", Version)
	for _, language := range slices.Sorted(maps.Keys(used)) {
		if language != Images {
			fmt.Fprintf(&b, "%s %s\n", language, used[language])
		}
	}
	sum := sha256.Sum256([]byte(b.String()))
	return "sha256:" + hex.EncodeToString(sum[:])
}

// ForRebuild returns the recipe hash that m would have if it were rebuilt now. currentVersions maps languages
// to toolchain versions; a language that it omits is assumed to be unchanged.
func ForRebuild(m *schema.Manifest, currentVersions map[string]string) string {
	used := UsedToolchains(m)
	if format, ok := used[Images]; ok && currentVersions[Images] != "" && currentVersions[Images] != format {
		used["next "+Images] = currentVersions[Images] // the image format has changed; For ignores the Images key, so add another key to force a different hash
	}
	for language := range used {
		if version, known := currentVersions[language]; known {
			used[language] = version
		}
	}
	return For(used)
}

// BaseImages maps the reference of each image that m was built on or copied from to its digest at build time.
func BaseImages(m *schema.Manifest) map[string]string {
	found := map[string]string{}
	for _, a := range m.Artifacts {
		maps.Copy(found, ImagesOf(a))
	}
	return found
}

// ImagesOf is like [BaseImages] for one artifact. The caller must not modify the result.
func ImagesOf(a schema.Built) map[string]string {
	if a.Upstream != nil {
		return map[string]string{a.Upstream.Reference: a.Upstream.Digest}
	}
	return a.Bases
}

// UsedToolchains returns the toolchain versions that m was built with, by [ToolchainKey].
func UsedToolchains(m *schema.Manifest) map[string]string {
	used := map[string]string{}
	for _, a := range m.Artifacts {
		if a.Server != "" {
			used[StaticServer] = a.Server
		}
		if a.Language != "" {
			used[ToolchainKey(a.Language, a.Toolchain)] = a.Toolchain
		} else if a.Kind == schema.KindImage {
			used[Images] = a.Toolchain
		}
	}
	return used
}

const projectToolchainPrefix = "image "

// ProjectToolchain returns the version to record for a toolchain image that the project has chosen.
func ProjectToolchain(image string) string { return projectToolchainPrefix + image }

// ToolchainKey returns the key of a toolchain's version: the language, for the builder's own toolchain. A [ProjectToolchain] is its
// own key, so that modules with different versions do not make each other behind.
func ToolchainKey(language, version string) string {
	if strings.HasPrefix(version, projectToolchainPrefix) {
		return language + " " + version
	}
	return language
}
