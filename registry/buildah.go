package registry

import (
	"archive/tar"
	"path"
	"slices"
	"strings"

	v1 "github.com/google/go-containerregistry/pkg/v1"
)

// buildahLabel is on every image that Podman built.
const buildahLabel = "io.buildah.version"

// podmanCleaner makes images built by Podman have the same digest as images built by Docker. Podman leaves
// mount points and their parent directories in the layer of each RUN step, and the cleaner removes them.
//
// There is one exception: if the base image has no /run, that directory stays in the first RUN layer, because
// the step itself may have created it.
type podmanCleaner struct {
	isRunLayer []bool // whether each layer comes from a RUN step; nil if Podman did not build the image
	// lowerRunDir is the tar header of /run in the earlier layers. Podman adds /run to the layer of every RUN
	// step. cleanLayer uses this header to drop the added directory when it is empty and its mode and owner
	// are unchanged.
	lowerRunDir *tar.Header
}

func newPodmanCleaner(config *v1.ConfigFile) *podmanCleaner {
	s := &podmanCleaner{}
	if _, ok := config.Config.Labels[buildahLabel]; !ok {
		return s
	}
	for _, h := range config.History {
		if !h.EmptyLayer {
			s.isRunLayer = append(s.isRunLayer, !strings.Contains(h.CreatedBy, "#(nop)"))
		}
	}
	return s
}

// cleanLayer removes the empty mount points that Podman leaves in layer i after a RUN step. It must be called
// for every layer in order, starting with the base image's layers.
func (s *podmanCleaner) cleanLayer(i int, entries []layerEntry) []layerEntry {
	if i >= len(s.isRunLayer) {
		return entries
	}
	if s.isRunLayer[i] {
		before := len(entries)
		entries = slices.DeleteFunc(entries, func(e layerEntry) bool { return isMountPlaceholder(e.header) })
		hadPlaceholders := len(entries) < before
		entries = slices.DeleteFunc(entries, func(e layerEntry) bool {
			switch e.header.Name {
			case "dev/", "proc/", "sys/": // every container has file systems mounted on these directories
				return isEmptyDir(e, entries)
			case "etc/":
				return hadPlaceholders && isEmptyDir(e, entries)
			case "run/":
				return s.lowerRunDir != nil && sameModeAndOwner(s.lowerRunDir, e.header) && isEmptyDir(e, entries)
			}
			return false
		})
	}
	for _, e := range entries {
		if e.header.Name == "run/" {
			s.lowerRunDir = e.header
		}
		if strings.HasPrefix(path.Base(e.header.Name), ".wh.") {
			e.header.Mode = 0o600 // the mode that Docker gives whiteout files
		}
	}
	return entries
}

// isMountPlaceholder reports whether an entry is an empty file created as a mount point.
func isMountPlaceholder(h *tar.Header) bool {
	names := []string{"etc/hosts", "etc/hostname", "etc/resolv.conf", "run/.containerenv"}
	return h.Typeflag == tar.TypeReg && h.Size == 0 && slices.Contains(names, h.Name)
}

// isEmptyDir reports whether the layer has no entries in dir.
func isEmptyDir(dir layerEntry, entries []layerEntry) bool {
	return !slices.ContainsFunc(entries, func(e layerEntry) bool {
		return e.header.Name != dir.header.Name && path.Dir(strings.TrimSuffix(e.header.Name, "/"))+"/" == dir.header.Name
	})
}

func sameModeAndOwner(a, b *tar.Header) bool {
	return a.Mode == b.Mode && a.Uid == b.Uid && a.Gid == b.Gid
}
