package host

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/mesh-control/mesh/builder/archive"
	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/reconcile/host/engine"
	"github.com/mesh-control/mesh/reconcile/host/internal/dirsync"
	"github.com/mesh-control/mesh/reconcile/host/internal/drift"
	"github.com/mesh-control/mesh/schema"
)

// versionPattern matches the suffix of a directory that holds one unpacked version of an archive. The
// directory is named ".<name>.<digest>-<strip>", where <strip> is the number of leading path components
// removed when unpacking.
//
// The archive's declared path is a symlink next to these directories, and points to the current version.
// Switching versions therefore takes a single rename, and the previous version can stay for a rollback.
var versionPattern = regexp.MustCompile(`^[0-9a-f]{32}-\d+$`)

func archiveVersionDirName(archivePath string, r schema.Resource) string {
	digest := strings.TrimPrefix(r.Digest, "sha256:")
	return fmt.Sprintf(".%s.%.32s-%d", filepath.Base(archivePath), digest, r.Strip)
}

// isArchiveVersionDir reports whether dirName is the name of a directory that holds an unpacked version of
// the given archive.
func isArchiveVersionDir(dirName, archiveName string) bool {
	rest, found := strings.CutPrefix(dirName, "."+archiveName+".")
	return found && versionPattern.MatchString(rest)
}

// archiveStore downloads archives, and switches between their unpacked versions.
type archiveStore struct {
	*environment
	owned    *ownedResourceStore
	releases *lastGoodStore
	store    *artifactStore

	archiveFiles *drift.Archives
	httpClient   *http.Client
}

func (a *archiveStore) isArchiveStaged(w DesiredResource) bool {
	name := a.layout.Path(w.Path)
	_, err := os.Stat(filepath.Join(filepath.Dir(name), archiveVersionDirName(name, w.Resource)))
	return err == nil
}

// stageArchive downloads, verifies and unpacks an archive into its version directory. The directory is
// renamed into place last, so an existing one is always complete.
func (a *archiveStore) stageArchive(ctx context.Context, w DesiredResource) error {
	name := a.layout.Path(w.Path)
	version := filepath.Join(filepath.Dir(name), archiveVersionDirName(name, w.Resource))
	if err := files.MakeParents(name); err != nil {
		return err
	}
	tarball, size, err := a.downloadArchive(ctx, w.Resource)
	if err != nil {
		return err
	}
	defer os.Remove(tarball)
	f, err := os.Open(tarball)
	if err != nil {
		return err
	}
	defer f.Close()
	// Record the archive as owned by this host before unpacking it. Then the unpacked directory is cleaned up
	// later, even if the update stops before the archive is put into use.
	if a.owned.get(w.ID).Path == "" {
		if err := a.owned.set(w.ID, ownedResource{Type: w.Type, Path: name}); err != nil {
			return err
		}
	}
	unfinished := version + ".unfinished"
	if err := os.RemoveAll(unfinished); err != nil {
		return err
	}
	if err := files.CheckFreeSpace(filepath.Dir(name), size); err != nil {
		return err
	}
	if err := archive.Unpack(f, unfinished, size, w.Strip); err != nil {
		return errors.Join(err, os.RemoveAll(unfinished))
	}
	if err := os.Chmod(unfinished, 0o755); err != nil {
		return err
	}
	if err := syncFilesystem(unfinished); err != nil {
		return err
	}
	if err := os.Rename(unfinished, version); err != nil {
		return err
	}
	a.callFaultInjectionHook(PointUnpacked)
	return files.SyncDirectory(filepath.Dir(name))
}

// syncFilesystem flushes the file system that contains dir. That is cheaper than syncing thousands of files
// one by one.
func syncFilesystem(dir string) error {
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	defer d.Close()
	return unix.Syncfs(int(d.Fd())) //nolint:gosec // file descriptors are small integers
}

// stagingDirectory holds downloads in progress. It is emptied at startup, because a host that was killed
// leaves partial downloads behind.
const stagingDirectory = "staging"

// downloadArchive downloads an archive into the staging directory and verifies its digest.
func (a *archiveStore) downloadArchive(ctx context.Context, r schema.Resource) (name string, size int64, err error) {
	body, contentLength, err := a.openArchiveSource(ctx, r)
	if err != nil {
		return "", 0, err
	}
	defer body.Close()
	dir := a.layout.statePath(stagingDirectory)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return "", 0, err
	}
	if err := files.CheckFreeSpace(dir, contentLength); err != nil {
		return "", 0, err
	}
	f, err := os.CreateTemp(dir, "archive-*.tar")
	if err != nil {
		return "", 0, err
	}
	sum := sha256.New()
	size, err = copyBounded(io.MultiWriter(f, sum), body, contentLength, dir)
	if err = errors.Join(err, f.Close()); err != nil {
		return "", 0, errors.Join(fmt.Errorf("download archive %s: %w", r.Source, err), os.Remove(f.Name()))
	}
	if got := "sha256:" + hex.EncodeToString(sum.Sum(nil)); got != r.Digest {
		err := fmt.Errorf("download archive %s: content has digest %s, expected %s", r.Source, got, r.Digest)
		return "", 0, errors.Join(err, os.Remove(f.Name()))
	}
	return f.Name(), size, nil
}

// copyBounded copies at most contentLength bytes. If the length is unknown (0), the limit is the free space
// in dir.
func copyBounded(to io.Writer, from io.Reader, contentLength int64, dir string) (int64, error) {
	limit := contentLength
	if limit == 0 {
		limit = max(0, files.FreeSpace(dir)-files.ReservedBytes)
	}
	n, err := io.Copy(to, io.LimitReader(from, limit+1))
	if err == nil && n > limit {
		err = fmt.Errorf("download exceeds its size limit of %d MB (downloading to %s)", limit>>20, dir)
	}
	return n, err
}

// openArchiveSource returns an archive's content and length, from the mesh's registry or by an ordinary HTTP
// GET.
func (a *archiveStore) openArchiveSource(ctx context.Context, r schema.Resource) (io.ReadCloser, int64, error) {
	source, err := url.Parse(r.Source)
	if err != nil {
		return nil, 0, fmt.Errorf("parse source URL for archive %s: %w", r.ID, err)
	}
	if source.Host == schema.RegistryName {
		repository, digest, found := strings.Cut(strings.TrimPrefix(source.Path, "/v2/"), "/blobs/")
		if !found || digest != r.Digest {
			return nil, 0, fmt.Errorf("archive source URL %s does not refer to the declared digest %s", r.Source, r.Digest)
		}
		return a.store.openBlob(ctx, repository, digest)
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, r.Source, nil)
	if err != nil {
		return nil, 0, err
	}
	response, err := a.httpClient.Do(request)
	if err != nil {
		return nil, 0, fmt.Errorf("download archive %s: %w", r.Source, err)
	}
	if response.StatusCode != http.StatusOK {
		response.Body.Close()
		return nil, 0, fmt.Errorf("download archive %s: HTTP status %s", r.Source, response.Status)
	}
	return response.Body, max(0, response.ContentLength), nil
}

// activateArchiveVersion atomically points the archive's symlink at the newly unpacked version, then deletes
// old versions. It keeps the version just replaced and the version that a module rollback would restore.
func (a *archiveStore) activateArchiveVersion(w DesiredResource) error {
	name := a.layout.Path(w.Path)
	previous, _ := os.Readlink(name)
	current := archiveVersionDirName(name, w.Resource)
	if w.SyncTo != "" {
		if err := a.syncWritableArchiveCopy(w, filepath.Join(filepath.Dir(name), current)); err != nil {
			return err
		}
	}
	if err := a.archiveFiles.Record(w.ID, filepath.Join(filepath.Dir(name), current)); err != nil {
		a.log.Warn("failed to record the files of an archive", "resource", w.ID, "error", err)
	}
	if err := files.Link(name, current); err != nil {
		return err
	}
	a.callFaultInjectionHook(PointArchive)
	return removeArchiveVersionsExcept(name, current, previous, archiveVersionDirName(name, a.releases.findResource(w.ID).Resource))
}

// syncWritableArchiveCopy copies an unpacked archive's files into the writable directory w.SyncTo. Before
// copying, it marks the installed version as unknown, so that the next update repeats an interrupted
// copy.
func (a *archiveStore) syncWritableArchiveCopy(w DesiredResource, version string) error {
	if record := a.owned.get(w.ID); record.Type != "" {
		record.Spec = unknownSpec
		if err := a.owned.set(w.ID, record); err != nil {
			return err
		}
	}
	return dirsync.Sync(version, a.layout.Path(w.SyncTo))
}

// removeArchiveVersionsExcept removes an archive's unpacked versions, except the directories named in
// keepVersions.
func removeArchiveVersionsExcept(archivePath string, keepVersions ...string) error {
	old, err := listArchiveVersionsExcept(archivePath, keepVersions...)
	if err != nil {
		return err
	}
	for _, version := range old {
		if err := os.RemoveAll(version); err != nil {
			return err
		}
	}
	return nil
}

// listArchiveVersionsExcept returns the paths of an archive's unpacked versions, except the directories named
// in keepVersions.
func listArchiveVersionsExcept(archivePath string, keepVersions ...string) ([]string, error) {
	entries, err := os.ReadDir(filepath.Dir(archivePath))
	if err != nil {
		return nil, err
	}
	var others []string
	for _, entry := range entries {
		if !slices.Contains(keepVersions, entry.Name()) && isArchiveVersionDir(strings.TrimSuffix(entry.Name(), ".unfinished"), filepath.Base(archivePath)) {
			others = append(others, filepath.Join(filepath.Dir(archivePath), entry.Name()))
		}
	}
	return others, nil
}

// hasUnpackedVersions reports whether any version directory of an archive exists, current or not.
func hasUnpackedVersions(archivePath string) bool {
	versions, _ := listArchiveVersionsExcept(archivePath)
	return len(versions) > 0
}

// removeArchive removes an archive's symlink and all its version directories.
func removeArchive(archivePath string) error {
	target, err := os.Readlink(archivePath)
	if err == nil && isArchiveVersionDir(target, filepath.Base(archivePath)) {
		if err := os.Remove(archivePath); err != nil {
			return err
		}
	}
	if err := removeArchiveVersionsExcept(archivePath); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// describeArchiveDrift returns how the files of an active archive have changed, or "". A container that can write to it may do so.
func (a *archiveStore) describeArchiveDrift(w DesiredResource, s machineSnapshot) string {
	name := a.layout.Path(w.Path)
	version := filepath.Join(filepath.Dir(name), archiveVersionDirName(name, w.Resource))
	isWritable := func(m engine.Mount) bool {
		return m.Writable && m.Source != "" && (pathsOverlap(m.Source, name) || pathsOverlap(m.Source, version))
	}
	if slices.ContainsFunc(s.allContainers(), func(c engine.Container) bool { return slices.ContainsFunc(c.Mounts, isWritable) }) {
		return ""
	}
	return a.archiveFiles.Describe(w.ID, version)
}
