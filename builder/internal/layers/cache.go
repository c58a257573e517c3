package layers

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/mesh-control/mesh/builder/archive"
	"github.com/mesh-control/mesh/internal/files"
)

// Cache is a directory with the layers of one bundle's last build. Builds may share it, and it may be deleted at any time.
type Cache string

const packedFile = "packed.json"

// Retain replaces the cached layers.
func (c Cache) Retain(layers []string) error {
	if err := os.MkdirAll(string(c), 0o700); err != nil {
		return err
	}
	wanted := map[string]bool{packedFile: true}
	for _, file := range layers {
		wanted[filepath.Base(file)] = true
		if err := os.Link(file, c.path(filepath.Base(file))); err != nil && !errors.Is(err, fs.ErrExist) {
			return err
		}
	}
	present, err := os.ReadDir(string(c))
	for _, entry := range present {
		if !wanted[entry.Name()] {
			err = errors.Join(err, os.RemoveAll(c.path(entry.Name())))
		}
	}
	return err
}

func (c Cache) path(name string) string { return filepath.Join(string(c), name) }

// Packed records the tar that the entries with a [Fingerprint] were packed into.
type Packed struct {
	Fingerprint string `json:"fingerprint"`
	Digest      string `json:"digest"`
	Size        int64  `json:"size"`
}

// LastPacked returns the last record, or the zero value if that is missing or damaged.
func (c Cache) LastPacked() (last Packed) {
	if err := files.ReadJSON(c.path(packedFile), &last); err != nil {
		return Packed{}
	}
	return last
}

// SetPacked replaces the record.
func (c Cache) SetPacked(packed Packed) error {
	data, err := json.Marshal(packed)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(string(c), 0o700); err != nil {
		return err
	}
	return os.WriteFile(c.path(packedFile), data, 0o600)
}

// Fingerprint returns a value that changes whenever the tar of the entries would. It reads only the files without a ContentID.
func Fingerprint(entries []archive.Entry) (string, error) {
	sum := sha256.New()
	for _, e := range entries {
		fmt.Fprintf(sum, "%s\x00%s\x00%s %d %d\n", e.Name, e.Target, e.ContentID, e.Kind, e.Size)
		if e.Open == nil || e.ContentID != "" {
			continue
		}
		if err := copyContent(sum, e); err != nil {
			return "", fmt.Errorf("read %s: %w", e.Name, err)
		}
	}
	return hex.EncodeToString(sum.Sum(nil)), nil
}

func copyContent(w io.Writer, e archive.Entry) error {
	content, err := e.Open()
	if err != nil {
		return err
	}
	defer content.Close()
	_, err = io.Copy(w, content)
	return err
}
