package layer

import (
	"archive/tar"
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"strings"

	"github.com/mesh-control/mesh/internal/project/mountdata"
	"github.com/mesh-control/mesh/internal/subpath"
	"github.com/mesh-control/mesh/reconcile/host/engine"
)

const (
	// originsFile, in a volume, maps paths in the container to their [origin]. It thus travels with backups and moves.
	originsFile     = ".mesh-origins"
	maxOriginsBytes = 32 << 20
)

// ErrNoOrigins means that [Volume.Store] has stored all files, but that they will win over a new image's.
var ErrNoOrigins = errors.New("record which files come from the image")

// origin describes a file in a volume that the last container's image has too.
type origin struct {
	Image string `json:"image"` // the digest of the image's file
	// Startup is the digest of the volume's file, if only start-ups have written it. A change in the volume invalidates it.
	Startup string `json:"startup,omitempty"`
}

// contents reads a volume's files by their paths in the container.
type contents struct {
	Volume
	root    *os.Root
	isFile  bool
	origins map[string]origin
}

// openContents treats damaged origins as missing, so that every file counts as data. The caller closes the root.
func (v Volume) openContents() (contents, error) {
	root, err := os.OpenRoot(v.Dir)
	if err != nil {
		return contents{}, err
	}
	c := contents{Volume: v, root: root, isFile: v.holdsFile()}
	_ = walk(root, originsFile, func(_ string, _ *tar.Header, content *io.SectionReader) error {
		return json.NewDecoder(io.LimitReader(content, maxOriginsBytes)).Decode(&c.origins)
	})
	return c, nil
}

func (c contents) nameOf(file string) string {
	if c.isFile {
		return path.Join(fileDirectory, path.Base(file))
	}
	return path.Join(".", strings.TrimPrefix(file, c.Path))
}

func (c contents) pathOf(name string) string {
	if c.isFile {
		return path.Join(path.Dir(c.Path), path.Base(name))
	}
	return path.Join(c.Path, name)
}

func (c contents) has(file string) bool {
	info, err := c.root.Lstat(c.nameOf(file))
	return err == nil && info.Mode().IsRegular()
}

// digest returns "" if the file cannot be read.
func (c contents) digest(file string) (digest string) {
	if !c.has(file) {
		return ""
	}
	_ = walk(c.root, c.nameOf(file), func(_ string, _ *tar.Header, content *io.SectionReader) (err error) {
		digest, err = digestOf(content)
		return err
	})
	return digest
}

func (c contents) isFromStartup(file string) bool {
	recorded := c.origins[file].Startup
	return recorded != "" && recorded == c.digest(file)
}

func (c contents) writeOrigins(origins map[string]origin) error {
	if len(origins) == 0 {
		return c.root.RemoveAll(originsFile)
	}
	text, err := json.Marshal(origins)
	if err != nil {
		return err
	}
	h := &tar.Header{Typeflag: tar.TypeReg, Mode: 0o600, Uid: os.Getuid(), Gid: os.Getgid()}
	return extract(c.root, originsFile, h, bytes.NewReader(text))
}

func digestOf(content io.Reader) (string, error) {
	hash := sha256.New()
	if _, err := io.Copy(hash, content); err != nil {
		return "", err
	}
	return hex.EncodeToString(hash.Sum(nil)), nil
}

// digests returns those of the selected files at or below a path.
func (open Opener) digests(dir string, selected func(file string) bool) (map[string]string, error) {
	found := map[string]string{}
	err := open.forEachEntry(dir, func(name string, h *tar.Header, content io.Reader) (err error) {
		if file := path.Join(dir, name); h.Typeflag == tar.TypeReg && selected(file) {
			found[file], err = digestOf(content)
		}
		return err
	})
	return found, err
}

// Digest identifies the content of a file. It is "" if there is no such file.
func (open Opener) Digest(file string) (string, error) {
	found, err := open.digests(file, func(name string) bool { return name == file })
	return found[file], err
}

// Store is like [Volume.Replace], and records what [Volume.Compare] needs. It opens the container's image only if the container
// has changed one of its files.
func (v Volume) Store(s Survey, container, image Opener) error {
	stored, err := v.openContents()
	if err != nil {
		return err
	}
	defer stored.root.Close()
	fromStartup := map[string]bool{} // has all changed files of the image
	for _, c := range s.Changes {
		if !c.Added && !c.Mode.IsDir() && c.Source == "" && subpath.Within(c.Path, v.Path) {
			fromStartup[c.Path] = s.isEditedOnlyAtStart(c) && (!stored.has(c.Path) || stored.isFromStartup(c.Path))
		}
	}
	if err := v.Replace(s.Layer, container); err != nil {
		return err
	}
	stored.isFile = v.holdsFile()
	if err := recordOrigins(stored, fromStartup, image); err != nil {
		return fmt.Errorf("%w: %w", ErrNoOrigins, err)
	}
	return nil
}

func recordOrigins(stored contents, fromStartup map[string]bool, image Opener) error {
	var edited []string
	for file := range fromStartup {
		if stored.has(file) {
			edited = append(edited, file)
		}
	}
	if len(edited) == 0 {
		return stored.writeOrigins(nil)
	}
	digests, err := image.digests(commonPath(edited), stored.has)
	if err != nil {
		return err
	}
	origins := map[string]origin{}
	for file, digest := range digests {
		o := origin{Image: digest}
		if fromStartup[file] && !stored.isFile && !stored.isDatabase(file) {
			o.Startup = stored.digest(file)
		}
		origins[file] = o
	}
	return stored.writeOrigins(origins)
}

func (c contents) isDatabase(file string) bool {
	_, ofServer := mountdata.Outermost(path.Dir(c.nameOf(file)), func(dir string) bool {
		for _, marker := range mountdata.ServerFiles {
			if c.has(c.pathOf(path.Join(dir, marker))) {
				return true
			}
		}
		return false
	})
	return ofServer || suggestsDatabase(file) || mountdata.IsDatabase(c.root, c.nameOf(mountdata.WithoutJournalSuffix(file)))
}

func (s Survey) isEditedOnlyAtStart(c engine.Change) bool {
	if fromStartup, inherited := s.Startup.Covering[c.Path]; inherited && !fromStartup {
		return false
	}
	return !c.Modified.After(s.Startup.Ready) || s.Startup.explains(c, s.Started)
}

// commonPath returns the longest path that is or contains each of the files.
func commonPath(files []string) string {
	common := files[0]
	for _, file := range files {
		for !subpath.Within(file, common) {
			common = path.Dir(common)
		}
	}
	return common
}

// Overlap describes the files that both a volume and a new image have.
type Overlap struct {
	// Outdated files were edited only by start-ups, and the image has changed them. The image's version wins.
	Outdated      []string
	OutdatedBytes int64
	// Covering has the others. It is true for those that only start-ups have written.
	Covering map[string]bool
	// Hidden are the covering files that the image has changed.
	Hidden []string
}

// Compare decides between the volume's files and those of a new image. It changes nothing, because the update may fail.
func (v Volume) Compare(image Opener) (Overlap, error) {
	stored, err := v.openContents()
	if err != nil {
		return Overlap{}, err
	}
	defer stored.root.Close()
	digests, err := image.digests(v.Path, stored.has)
	if err != nil {
		return Overlap{}, err
	}
	overlap := Overlap{Covering: map[string]bool{}}
	for file, digest := range digests {
		changed := digest != stored.origins[file].Image
		fromStartup := stored.isFromStartup(file)
		if changed && fromStartup {
			overlap.Outdated = append(overlap.Outdated, file)
			if info, err := stored.root.Lstat(stored.nameOf(file)); err == nil {
				overlap.OutdatedBytes += info.Size()
			}
			continue
		}
		overlap.Covering[file] = fromStartup
		if changed && digest != stored.digest(file) {
			overlap.Hidden = append(overlap.Hidden, file)
		}
	}
	return overlap, nil
}
