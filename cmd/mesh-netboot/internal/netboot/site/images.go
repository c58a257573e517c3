package site

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/klauspost/compress/zstd"
	"github.com/opencontainers/go-digest"

	"github.com/mesh-control/mesh/cmd/mesh-netboot/internal/netboot/layout"
	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/internal/protocol/netboot"
	"github.com/mesh-control/mesh/schema"
)

// An image is cached as two files: the raw disk, compressed with zstd, and a [cacheEntry].
const (
	imageDir    = "images"
	dataSuffix  = ".zst"
	entrySuffix = ".json"
	imageTTL    = 7 * 24 * time.Hour
)

type cacheEntry struct {
	Image      netboot.Image `json:"image"`
	Compressed digest.Digest `json:"compressed"`
}

func (s *Site) imagePath(source string) string {
	return s.path(imageDir, digest.FromString(source).Encoded())
}

// cachedImage returns the zero value if the image is missing or damaged. It reads the whole file, so that damage is found
// before a disk is erased.
func (s *Site) cachedImage(source string) netboot.Image {
	s.converting.Lock()
	defer s.converting.Unlock()
	name := s.imagePath(source)
	var entry cacheEntry
	if files.ReadJSON(name+entrySuffix, &entry) != nil {
		return netboot.Image{}
	}
	if actual, err := digestFile(name + dataSuffix); err != nil || actual != entry.Compressed {
		s.Log.Warn("a cached image is damaged, and will be converted again", "source", source, "error", err)
		return netboot.Image{}
	}
	now := time.Now()
	_ = errors.Join(os.Chtimes(name+dataSuffix, now, now), os.Chtimes(name+entrySuffix, now, now)) // at worst, it is converted again
	return entry.Image
}

func digestFile(name string) (digest.Digest, error) {
	file, err := os.Open(name)
	if err != nil {
		return "", err
	}
	defer file.Close()
	return digest.FromReader(file)
}

// convertImage caches a disk file, after checking that a machine can be installed from it.
func (s *Site) convertImage(ctx context.Context, source, format, want string, body io.Reader) (netboot.Image, error) {
	s.converting.Lock()
	defer s.converting.Unlock()
	s.pruneImages()
	work := s.path(imageDir, "work")
	if err := errors.Join(os.RemoveAll(work), os.Mkdir(work, 0o700)); err != nil {
		return netboot.Image{}, err
	}
	defer os.RemoveAll(work)
	raw, err := receiveAsRaw(ctx, work, format, want, body)
	if err != nil {
		return netboot.Image{}, err
	}
	entry, err := compress(raw, filepath.Join(work, "compressed"))
	if err == nil {
		entry.Image.Source = source
		err = os.Rename(filepath.Join(work, "compressed"), s.imagePath(source)+dataSuffix)
	}
	if err == nil {
		err = files.WriteJSON(s.imagePath(source)+entrySuffix, entry)
	}
	return entry.Image, err
}

// receiveAsRaw returns the name of the raw file. The host has checked that a qcow2 file refers to no other file.
func receiveAsRaw(ctx context.Context, dir, format, want string, body io.Reader) (string, error) {
	received, raw := filepath.Join(dir, "received"), filepath.Join(dir, "raw")
	file, err := os.Create(received)
	if err != nil {
		return "", err
	}
	sum := digest.SHA256.Digester()
	_, err = io.Copy(io.MultiWriter(file, sum.Hash()), body)
	switch err := errors.Join(err, file.Close()); {
	case err != nil:
		return "", fmt.Errorf("store the image: %w", err)
	case sum.Digest().String() != want:
		return "", fmt.Errorf("the image is corrupt: its digest is %s instead of %s", sum.Digest(), want)
	case format == schema.DiskRaw:
		return received, nil
	}
	for _, args := range [][]string{{"check", "-q", "-f", schema.DiskQCOW2, received}, {"convert", "-f", schema.DiskQCOW2, "-O", schema.DiskRaw, received, raw}} {
		output, err := exec.CommandContext(ctx, "qemu-img", args...).CombinedOutput() //nolint:gosec // the paths are in the site's cache
		if exit, ok := errors.AsType[*exec.ExitError](err); ok && args[0] == "check" && exit.ExitCode() == 3 {
			continue // leaked clusters only waste space
		}
		if err != nil {
			return "", fmt.Errorf("the image is corrupt, or the site's disk is full: qemu-img %s: %w: %.500s", args[0], err, strings.TrimSpace(string(output)))
		}
	}
	return raw, nil
}

func compress(from, to string) (cacheEntry, error) {
	raw, size, err := openWithSize(from)
	if err != nil {
		return cacheEntry{}, err
	}
	defer raw.Close()
	if err := layout.Check(raw, size); err != nil {
		return cacheEntry{}, err
	}
	file, err := os.Create(to)
	if err != nil {
		return cacheEntry{}, err
	}
	defer file.Close()
	plain, compressed := digest.SHA256.Digester(), digest.SHA256.Digester()
	encoder, err := zstd.NewWriter(io.MultiWriter(file, compressed.Hash()), zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderCRC(false))
	if err != nil {
		return cacheEntry{}, err
	}
	_, err = io.Copy(io.MultiWriter(encoder, plain.Hash()), io.NewSectionReader(raw, 0, size))
	err = errors.Join(err, encoder.Close(), file.Sync())
	return cacheEntry{Image: netboot.Image{Digest: plain.Digest().String(), Size: size}, Compressed: compressed.Digest()}, err
}

func (s *Site) pruneImages() {
	entries, _ := os.ReadDir(s.path(imageDir)) // a problem with the directory fails the conversion
	for _, entry := range entries {
		if info, err := entry.Info(); err == nil && time.Since(info.ModTime()) > imageTTL {
			_ = os.Remove(s.path(imageDir, entry.Name()))
		}
	}
}
