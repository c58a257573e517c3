package snapshot

import (
	"archive/tar"
	"bytes"
	"cmp"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"maps"
	"path"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/docker/go-units"

	"github.com/mesh-control/mesh/internal/git/upload"
	"github.com/mesh-control/mesh/internal/git/worktree"
)

const limitRemedy = "list what the project does not need in .gitignore, or launch from a git URL"

var errTooLarge = fmt.Errorf("the snapshot exceeds the limit of %d MiB when compressed", upload.MaxBytes>>20)

func (s *Snapshot) checkLimits() error {
	entries := map[string]bool{}
	for name := range s.files {
		if !utf8.ValidString(name) {
			return fmt.Errorf("the name %q is not UTF-8; rename the file, or list it in .gitignore", name)
		}
		for ; name != "." && !entries[name]; name = path.Dir(name) {
			entries[name] = true
		}
	}
	if len(entries) > upload.MaxEntries {
		name, count := s.largest(func(worktree.File) int64 { return 1 })
		return fmt.Errorf("the snapshot exceeds the limit of %d files and directories: %s has %d files; %s", upload.MaxEntries, name, count, limitRemedy)
	}
	if s.size() > upload.MaxUnpackedBytes {
		return s.explainSize(fmt.Errorf("the snapshot exceeds the limit of %d MiB", upload.MaxUnpackedBytes>>20))
	}
	return nil
}

func (s *Snapshot) size() (total int64) {
	for _, file := range s.files {
		total += file.Size
	}
	return total
}

func (s *Snapshot) explainSize(err error) error {
	half := s.size() / 2
	for name, file := range s.files {
		if file.Size > half && slices.Contains([]string{".qcow2", ".raw", ".img"}, path.Ext(name)) {
			return fmt.Errorf("%w: %s has %s; if it is a machine's disk, run mesh registry import %[2]s local.mesh/os:1, "+
				"use that name in an upstream artifact, and list the file in .gitignore", err, name, units.BytesSize(float64(file.Size)))
		}
	}
	name, size := s.largest(func(file worktree.File) int64 { return file.Size })
	return fmt.Errorf("%w: %s has %s; %s", err, name, units.BytesSize(float64(size)), limitRemedy)
}

// largest returns the file or directory in the root that weighs the most.
func (s *Snapshot) largest(weigh func(worktree.File) int64) (name string, weight int64) {
	weights := map[string]int64{}
	for name, file := range s.files {
		weights[strings.SplitAfterN(name, "/", 2)[0]] += weigh(file)
	}
	name = slices.MaxFunc(slices.Sorted(maps.Keys(weights)), func(a, b string) int { return cmp.Compare(weights[a], weights[b]) })
	return name, weights[name]
}

// pack writes the archive. Like git, and unlike package archive, it accepts a link with any target.
func (s *Snapshot) pack() (err error) {
	var packed limitedBuffer
	zipper := gzip.NewWriter(&packed)
	archive := tar.NewWriter(zipper)
	for _, name := range s.namesIn(".") {
		if err = writeFile(archive, name, s.files[name]); err != nil {
			err = fmt.Errorf("pack %s: %w", name, err)
			break
		}
	}
	if err = cmp.Or(err, archive.Close(), zipper.Close()); errors.Is(err, errTooLarge) {
		return s.explainSize(errTooLarge)
	}
	s.Archive = packed.Bytes()
	return err
}

func writeFile(archive *tar.Writer, name string, file worktree.File) error {
	header := &tar.Header{Name: name, Typeflag: tar.TypeReg, Mode: 0o644, Size: file.Size, Format: tar.FormatPAX}
	if file.Tracked && upload.IsEnvFile(name) {
		header.PAXRecords = map[string]string{upload.TrackedRecord: "true"}
	}
	if file.Link {
		target, err := file.Read(file.Size)
		if err != nil {
			return err
		}
		header.Typeflag, header.Linkname, header.Size = tar.TypeSymlink, string(target), 0
		return archive.WriteHeader(header)
	}
	if file.Executable {
		header.Mode = 0o755
	}
	content, err := file.Open()
	if err != nil {
		return err
	}
	defer content.Close()
	if err := archive.WriteHeader(header); err != nil {
		return err
	}
	n, err := io.Copy(archive, io.LimitReader(content, file.Size+1))
	if errors.Is(err, tar.ErrWriteTooLong) || (err == nil && n != file.Size) {
		return errors.New("the file changed while it was read; run the command again, or list the file in .gitignore")
	}
	return err
}

type limitedBuffer struct{ bytes.Buffer }

func (b *limitedBuffer) Write(p []byte) (int, error) {
	if b.Len()+len(p) > upload.MaxBytes {
		return 0, errTooLarge
	}
	return b.Buffer.Write(p)
}
