//go:build compat

package compat

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/internal/protocol/backupfile"
	"github.com/mesh-control/mesh/internal/protocol/backupstore"
	"github.com/mesh-control/mesh/internal/test/released"
)

// TestReleasedDataIsStored records the data of each release that package released lacks, which takes minutes.
func TestReleasedDataIsStored(t *testing.T) {
	const maxBytes = 1 << 20 // each release adds its archive to every clone
	for _, release := range released.All {
		t.Run(release.Name, func(t *testing.T) {
			file := filepath.Join(repositoryRoot(t), "internal/test/released/testdata", release.Name+".tar.gz")
			if !files.Exists(file) {
				useRelease(t, release).record(release, file)
			}
			if size := len(readFile(t, file)); size > maxBytes {
				t.Errorf("%s has %d bytes, want at most %d", file, size, maxBytes)
			}
		})
	}
}

// useRelease installs a release, and deploys applications with it.
func useRelease(t *testing.T, release released.Release) *installation {
	if release.Format == 1 {
		in := installRelease(t, release.Commit, "released")
		in.deploySampleApplications()
		in.createPerNodeDatabase()
		return in
	}
	in := installRelease(t, release.Commit, "shop")
	t.Cleanup(func() { in.logStatusIfFailed("shop") })
	in.useFeatures(release.Format)
	return in
}

// useFeatures stores something with each feature that a format version has.
func (in *installation) useFeatures(format int) {
	s := in.deployShop()
	s.query("CREATE TABLE orders AS SELECT generate_series(1, 10) n")
	s.runInContainer("echo " + released.FileContent + " >/data/file")
	s.failOneRelease()
	s.deployNewVersion("two")
	if format < 3 {
		return
	}
	kept := s.newStack("kept")
	kept.launch()
	kept.writeData(released.FileContent)
	if format < 4 {
		return
	}
	kept.runInContainer("mkdir -p /srv/notes; echo " + released.FileContent + " >/srv/notes/first")
	in.runMesh("volume", "add", "kept", "/srv/notes")
	kept.deployEdit("two")
	deleted := s.newStack("deleted")
	deleted.launch()
	deleted.writeData(released.FileContent)
	in.runMesh("rm", "deleted", "--delete-data", "--confirm", "deleted")
	if format < 5 {
		return
	}
	in.runShell("printf route-password | mesh route protect kept --user staff --yes")
	if format >= 6 {
		in.runMesh("route", "protect", "kept", "--from", "192.0.2.0/24")
	}
	in.runMesh("deploy", "kept")
}

// failOneRelease deploys a version that crashes, so that the stored messages have an application's output.
func (s shop) failOneRelease() {
	good := readFile(s.t, s.apps, "shop/Dockerfile")
	s.writeAppFile("shop/Dockerfile", good+`CMD ["sh", "-c", "echo `+released.CrashOutput+`; exit 1"]`+"\n")
	s.commitAndPushApps()
	s.runShell("! mesh deploy shop --yes")
	s.writeAppFile("shop/Dockerfile", good)
}

// record writes the files that package released describes.
func (in *installation) record(release released.Release, output string) {
	t := in.t
	dir := filepath.Join(filepath.Dir(in.dir), "record")
	must(t, os.Mkdir(dir, 0o755))
	save := func(name, text string) { must(t, os.WriteFile(filepath.Join(dir, name), []byte(text+"\n"), 0o644)) }

	keyFile := filepath.Join(dir, released.KeyFile)
	save(released.KeyFile, in.runMesh("backup", "key"))
	if release.Format >= 2 {
		target := filepath.Join(dir, released.TargetDir)
		must(t, os.Mkdir(target, 0o755))
		in.runMesh("backup", "target", target, "--key-file", keyFile)
		in.runMesh("backup", "schedule", "off")
		in.runMesh("backup", "run", "shop")
		if release.Format >= 3 {
			in.runMesh("backup", "run", "kept")
		}
		deleteImages(t, target, keyFile)
	}
	if release.Format >= 4 {
		save(released.PointsFile, in.runMesh("backup", "ls", "deleted", "-o", "json"))
	}
	save(released.ExportFile, in.runMesh("export"))
	whole := filepath.Join(t.TempDir(), "whole.backup")
	in.runMesh("backup", "-o", whole)
	copyWithoutBlobs(t, whole, filepath.Join(dir, released.BackupFile), keyFile)
	save(released.ContainersFile, in.runShell("docker inspect $(docker ps --all --quiet --filter label=mesh.node="+node+")"))

	in.runShell(fmt.Sprintf(`cp -a "$DIR/operator.json" "$DIR/addresses.sh" %[1]s
cd "$DIR"
cp -a --parents genesis node/state node/etc %[1]s
rm -rf %[1]s/genesis/tmp %[1]s/genesis/*.log %[1]s/node/state/*.log %[1]s/node/state/*.sock
cd %[1]s/node/state
rm -rf logs log-archive container-logs disk-reserve restic-cache
cd %[1]s
tar --create --sort=name --numeric-owner . | gzip -9 >%[2]s`, dir, output))
}

// deleteImages removes the mesh's own backups from a target, and the images from those of the modules.
func deleteImages(t *testing.T, target, keyFile string) {
	t.Helper()
	must(t, os.RemoveAll(filepath.Join(target, "mesh")))
	key, err := backupfile.ReadKeyFile(keyFile, nil)
	must(t, err)
	modules, err := os.ReadDir(filepath.Join(target, "modules"))
	must(t, err)
	for _, module := range modules {
		store := backupstore.Open(backupstore.Target{Location: target}, module.Name(), backupstore.Password(key.TargetSecret(), module.Name()), "")
		snapshots, err := store.Snapshots(t.Context(), "mesh-version")
		must(t, err)
		var images []string
		for _, snapshot := range snapshots {
			for _, tag := range snapshot.Tags {
				if use, found := strings.CutPrefix(tag, "uses="+backupstore.ImagesPrefix); found {
					_, id, _ := strings.Cut(use, "=")
					images = append(images, id)
				}
			}
		}
		must(t, store.Forget(t.Context(), images))
	}
}

// copyWithoutBlobs copies a backup of the mesh without the content of the registry's objects.
func copyWithoutBlobs(t *testing.T, from, to, keyFile string) {
	t.Helper()
	key, err := backupfile.ReadKeyFile(keyFile, nil)
	must(t, err)
	source, err := os.Open(from)
	must(t, err)
	defer source.Close()
	entries, err := backupfile.Open(source, key)
	must(t, err)
	defer entries.Close()
	target, err := os.Create(to)
	must(t, err)
	copied, err := backupfile.Create(target, key.Recipient(), time.Now())
	must(t, err)
	for {
		name, size, err := entries.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		must(t, err)
		if strings.HasPrefix(name, backupfile.ContentName) {
			size = 0
		}
		must(t, copied.Add(name, size, io.LimitReader(entries, size)))
	}
	must(t, copied.Close())
	must(t, target.Close())
}
