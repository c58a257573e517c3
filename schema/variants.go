package schema

import (
	"slices"
	"strings"
)

// RunsOn reports whether the artifact supports a platform such as linux/arm64. A platform variant such as
// linux/arm64/v8 matches its architecture, and an artifact without platforms runs everywhere.
func (b Built) RunsOn(platform string) bool {
	return len(b.Platforms) == 0 || slices.ContainsFunc(b.Platforms, func(offered string) bool {
		return offered == platform || strings.HasPrefix(offered, platform+"/")
	})
}

// ArtifactsRunOn reports whether all the artifacts support a platform.
func ArtifactsRunOn(artifacts map[string]Built, platform string) bool {
	for _, built := range artifacts {
		if !built.RunsOn(platform) {
			return false
		}
	}
	return true
}

// ArtifactFile names the content of an artifact for one platform.
type ArtifactFile struct {
	Name   string
	Digest string
	Size   int64
}

// Files lists the artifact's content under its name, followed by a bundle's further platforms under names such
// as "server.linux-arm64".
func (b Built) Files(name string) []ArtifactFile {
	files := []ArtifactFile{{name, b.Digest, b.Size}}
	for i, platform := range b.Platforms {
		if variant, ok := b.Variants[platform]; ok && i > 0 {
			files = append(files, ArtifactFile{name + "." + strings.ReplaceAll(platform, "/", "-"), variant.Digest, variant.Size})
		}
	}
	return files
}

// ResourceForPlatform returns one of the manifest's resources as a node of the given platform receives it: with
// that platform's build of its bundle.
//
// An engine could select an image from the index itself. But adding a platform changes the index's digest, which
// would restart the containers on the existing nodes.
func (m *Manifest) ResourceForPlatform(r Resource, platform string) Resource {
	for _, built := range m.Artifacts {
		variant, ok := built.Variants[platform]
		if !ok {
			continue
		}
		if r.Type == TypeArchive && r.Digest == built.Digest {
			r.Source, r.Digest = strings.TrimSuffix(r.Source, built.Digest)+variant.Digest, variant.Digest
			break
		}
		if repository, ok := strings.CutSuffix(r.Image, "@"+built.Image); ok {
			r.Image = repository + "@" + variant.Image
			break
		}
	}
	return r
}
