package schema

import "slices"

// Profile describes what to install on a physical machine.
type Profile struct {
	Artifact  string            `json:"artifact"`             // an image or upstream artifact with one disk image in /disk
	CloudInit string            `json:"cloud-init,omitempty"` // path of the user data, relative to the module's directory
	Labels    map[string]string `json:"labels,omitempty"`     // for the node that the machine becomes
	Steps     []string          `json:"steps,omitempty"`      // IDs of plugins' steps
}

// BuiltProfile is a [Profile] in a manifest.
type BuiltProfile struct {
	Image     string            `json:"image"` // registry.mesh/<repository>@sha256:<hex>
	Disk      DiskImage         `json:"disk"`
	CloudInit string            `json:"cloud-init,omitempty"` // the file's text; ${…} is not expanded
	Labels    map[string]string `json:"labels,omitempty"`
	Steps     []string          `json:"steps,omitempty"`
}

// The formats of a disk image, as QEMU names them.
const (
	DiskRaw   = "raw"
	DiskQCOW2 = "qcow2"
)

// DiskImage describes the disk file in a container image for linux/amd64. The builder has verified that it refers to no
// other file. Pass Format to QEMU, which would otherwise guess it from the content.
type DiskImage struct {
	Path   string `json:"path"`   // such as /disk/os.qcow2
	Format string `json:"format"` // [DiskRaw] or [DiskQCOW2]
	Size   int64  `json:"size"`   // bytes, as the guest sees the disk
	Digest string `json:"digest"` // sha256:<hex> of the file
	Layer  string `json:"layer"`  // digest of the image layer that contains the file
}

var diskArtifactKinds = []string{KindImage, KindUpstream}

func (c *checker) checkProfiles(m *Module) {
	for _, name := range sortedKeys(m.Profiles) {
		profile, at := m.Profiles[name], jsonPath{"profiles", name, "artifact"}
		switch artifact, known := m.Artifacts[profile.Artifact]; {
		case profile.Artifact == "":
		case !known:
			c.addError(at, "unknown artifact %s%s", quote(profile.Artifact), c.suggestClosestName(profile.Artifact, sortedKeys(m.Artifacts)))
		case slices.Contains(artifactKinds, artifact.Kind) && !slices.Contains(diskArtifactKinds, artifact.Kind):
			c.addError(at, "a profile requires an artifact of kind %s; %s is %s",
				joinWithOr(diskArtifactKinds), quote(profile.Artifact), prependIndefiniteArticle(artifact.Kind))
		}
	}
}
