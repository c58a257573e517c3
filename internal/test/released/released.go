// Package released gives tests the data that each release of Mesh has stored. Every later release must open it.
//
// testdata has one archive for each release, from a mesh of one node with throwaway keys. It is an installation directory without
// its servers' data, programs and logs, and with the files that the constants name. To add a release, list it in [All], run
// make test-long GROUP=api, and commit the new archive.
package released

import (
	"bytes"
	"embed"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/mesh-control/mesh/internal/test/testenv"
)

// Files that an archive has beside those of the installation.
const (
	BackupFile     = "mesh.backup" // each object of the registry is empty
	KeyFile        = "recovery.key"
	ExportFile     = "export.json"     // the output of mesh export
	ContainersFile = "containers.json" // the output of docker inspect
	PointsFile     = "points.json"     // mesh backup ls of the module "deleted", which has only restore points; from format version 4
	TargetDir      = "target"          // the modules' backups without their images, from format version 2
)

// Node is the name of the only node.
const Node = "compat"

// Values that the applications have stored.
const (
	FileContent = "saved"
	GivenSecret = "given-value"
	CrashOutput = "output-of-a-crash" // of a failed release of the module shop, from format version 2
)

// Release is a release of Mesh.
type Release struct {
	Name   string
	Format int // the version of its stored data
	Commit string
}

// All lists the releases, oldest first.
var All = []Release{
	{"0.1", 1, testenv.Version1},
	{"0.2", 2, testenv.Version2},
	{"0.3", 3, testenv.Version3},
	{"0.4", 4, testenv.Version4},
	{"0.5", 5, testenv.Version5},
	{"0.6", 6, testenv.Version6},
}

//go:embed testdata
var archives embed.FS

// Data is a copy of a release's data, which a test may change.
type Data struct {
	Release
	Dir string
}

// Each runs a parallel subtest with the data of each release from a format version on.
func Each(t *testing.T, firstFormat int, test func(t *testing.T, data Data)) {
	t.Helper()
	for _, release := range All[firstFormat-1:] {
		t.Run(release.Name, func(t *testing.T) {
			t.Parallel()
			test(t, release.unpack(t))
		})
	}
}

func (r Release) unpack(t *testing.T) Data {
	t.Helper()
	packed, err := archives.ReadFile("testdata/" + r.Name + ".tar.gz")
	if err != nil {
		t.Fatal(err)
	}
	data := Data{Release: r, Dir: t.TempDir()}
	tar := exec.CommandContext(t.Context(), "tar", "--extract", "--gzip", "--no-same-owner", "--directory", data.Dir)
	tar.Stdin = bytes.NewReader(packed)
	if out, err := tar.CombinedOutput(); err != nil {
		t.Fatalf("unpack the data of release %s: %v\n%s", r.Name, err, out)
	}
	return data
}

// Path returns the path of a file in the data.
func (d Data) Path(name string) string { return filepath.Join(d.Dir, name) }

// Read returns the content of a file in the data.
func (d Data) Read(t *testing.T, name string) []byte {
	t.Helper()
	content, err := os.ReadFile(d.Path(name))
	if err != nil {
		t.Fatal(err)
	}
	return content
}
