// Package recipe says what decides a build's outcome beside the source: the version of the
// rules a builder follows, and the versions of the toolchains it compiles with. Versions,
// never digests of toolchain images, so that a toolchain in a container and the same one on
// the machine agree.
//
// Only the toolchains of the languages a module's bundles are written in count: a new Node
// makes no Go module behind. Which those are, the source's files say to whoever builds it,
// and the manifest of the same source to everybody else.
//
// It is apart from the builder so that whoever decides what is behind can compute the same
// hash without what a builder links.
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

// Version of the rules. Raising it makes every module behind, and a builder refuses jobs of
// another version, including the job that builds its successor. Prefer a change that affects
// only one kind of artifact, as [ImageFormat] does.
const Version = "2"

// Go is the key of the Go toolchain's version in the map [For] takes; its value is what
// `go env GOVERSION` prints, which is runtime.Version() of what it compiled.
const Go = "go"

// Images is the key of the image format in the maps that [Used] returns and [Again] takes.
const Images = "dockerfile"

// ImageFormat is recorded as the toolchain of image artifacts; those from the classic builder
// have none. Change it when the same Dockerfile would give other bytes. It is not part of a
// manifest's recipe hash, which earlier controllers must be able to compute.
const ImageFormat = "buildkit-1"

// For is the recipe of a build with these toolchains, versions by language: "sha256:<hex>".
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

// Again is the recipe the manifest's source would be built by with the toolchains there are
// now. A language that is missing from the map counts as it was: nobody knows better.
func Again(m *schema.Manifest, now map[string]string) string {
	used := Used(m)
	if format, ok := used[Images]; ok && now[Images] != "" && now[Images] != format {
		used["next "+Images] = now[Images] // differs from every recorded recipe, so the module is behind
	}
	for language := range used {
		if version, known := now[language]; known {
			used[language] = version
		}
	}
	return For(used)
}

// Used are the versions of the toolchains a manifest was built with, by language.
func Used(m *schema.Manifest) map[string]string {
	used := map[string]string{}
	for _, a := range m.Artifacts {
		if a.Language != "" {
			used[a.Language] = a.Toolchain
		} else if a.Kind == schema.KindImage {
			used[Images] = a.Toolchain
		}
	}
	return used
}
