// Package packaged describes the directory in which a release stores the compiled programs of Mesh's own modules.
//
// The installer reads that directory. For the modules that it leaves to their first use, it gives the builders a copy as [Image].
package packaged

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"

	"github.com/klauspost/compress/zstd"

	"github.com/mesh-control/mesh/internal/files"
)

const (
	// Dir is the directory's name in a carried directory.
	Dir = "programs"
	// IndexFile contains the [Index].
	IndexFile = "index.json"
	// Image has the index, and the programs of the modules in [BuiltAtFirstUse].
	Image = "local.mesh/mesh-programs:release"
	// RemedyDamaged ends the message about an unreadable file.
	RemedyDamaged = "install the package again, or copy the carried directory again"
)

// BuiltAtFirstUse lists the modules that have programs, but that an installation does not build.
var BuiltAtFirstUse = []string{"mesh-mysql", "mesh-redis", "postgres-cluster", "postgres-cluster-proxy"}

// Index lists a directory's programs.
type Index struct {
	Arch      string            `json:"arch"`
	Toolchain string            `json:"toolchain"` // such as go1.27.5
	Modules   map[string]Module `json:"modules"`
}

// Module lists the programs that were compiled from one source tree.
type Module struct {
	Tree     string             `json:"tree"`     // the source's hash, as in a manifest
	Programs map[string]Program `json:"programs"` // by the bundle's "package"
}

// Program is one compressed executable.
type Program struct {
	Name   string `json:"name"`
	Digest string `json:"digest"` // before compression
}

// ReadIndex reads the index in dir.
func ReadIndex(dir string) (Index, error) {
	var index Index
	if err := files.ReadJSON(filepath.Join(dir, IndexFile), &index); err != nil {
		return index, fmt.Errorf("read the index of the prebuilt programs: %w; %s", err, RemedyDamaged)
	}
	return index, nil
}

// File returns the path of a module's program within the directory.
func (p Program) File(module string) string { return path.Join(module, p.Name+".zst") }

// Unpack decompresses the program from file into dir, verifies it, and returns its path.
func (p Program) Unpack(file, dir string) (string, error) {
	packed, err := os.Open(file)
	if err != nil {
		return "", err
	}
	defer packed.Close()
	decoder, err := zstd.NewReader(packed)
	if err != nil {
		return "", err
	}
	defer decoder.Close()
	plain, err := os.CreateTemp(dir, "program-")
	if err != nil {
		return "", err
	}
	sum := sha256.New()
	_, err = io.Copy(io.MultiWriter(plain, sum), decoder)
	if err := errors.Join(err, plain.Close()); err != nil {
		return "", fmt.Errorf("unpack %s: %w", file, err)
	}
	if got := fmt.Sprintf("sha256:%x", sum.Sum(nil)); got != p.Digest {
		return "", fmt.Errorf("%s is damaged: its digest is %s, not %s", file, got, p.Digest)
	}
	return plain.Name(), nil
}
