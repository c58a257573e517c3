// Package split moves the files that an installation does not need out of a carried directory. See package releasefile.
package split

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/catalogue/source/gitserve"
	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/internal/install/carried"
	"github.com/mesh-control/mesh/internal/install/releasefile"
	"github.com/mesh-control/mesh/schema"
)

// requiredImages are the images that stay in the package.
var requiredImages = []string{"busybox", "buildkit", "mesh-registry", "postgres", "rabbitmq"}

// smallGoModule is the size up to which a Go module stays in the package, which spares the release most of its files.
const smallGoModule = 256 << 10

// Directories must be on one file system.
type Directories struct {
	Carried  string
	Optional string // receives the optional files under their paths in Carried
	Release  string // receives them under their digests
}

// Split compresses the images, and replaces the optional layers and the large Go modules with links.
func (d Directories) Split() error {
	images, err := carried.ReadIndex(d.Carried)
	if err != nil {
		return err
	}
	for _, image := range images {
		layer, err := image.Compress()
		if err != nil {
			return fmt.Errorf("compress image %s: %w", image.Reference, err)
		}
		if name, _, _ := strings.Cut(path.Base(image.Reference), ":"); slices.Contains(requiredImages, name) {
			continue
		}
		if err := d.replaceWithLink(layer); err != nil {
			return err
		}
	}
	return filepath.WalkDir(filepath.Join(d.Carried, gitserve.GoProxy), func(file string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		info, err := entry.Info()
		if err != nil {
			return err
		}
		if info.IsDir() || info.Size() <= smallGoModule {
			return nil
		}
		return d.replaceWithLink(file)
	})
}

func (d Directories) replaceWithLink(file string) error {
	content, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	relative, err := filepath.Rel(d.Carried, file)
	if err != nil {
		return err
	}
	link, moved := releasefile.Link{Digest: schema.Digest(content), Size: int64(len(content))}, filepath.Join(d.Optional, relative)
	if err := os.Link(file, filepath.Join(d.Release, link.Name())); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	return errors.Join(files.WriteJSON(file+releasefile.LinkSuffix, link), files.MakeParents(moved), os.Rename(file, moved))
}
