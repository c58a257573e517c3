package host

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/builder/archive"
	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/internal/subpath"
	"github.com/mesh-control/mesh/schema"
)

// jobFilesPath holds a directory for each run. Only root can access it.
const jobFilesPath = "/var/lib/mesh/host.jobs"

// jobFiles gives a run private copies of the module's files and archives. A release job needs the new
// versions while the replica on its node still uses the old ones.
type jobFiles struct {
	*jobService
	plan *modulePlan
	root string // the copy of a declared path is at root + path
}

func (f jobFiles) copyOf(declared string) string { return f.root + path.Clean(declared) }

// prepare creates the paths that a job uses, and returns the job with its mounts and env-files redirected.
func (f jobFiles) prepare(ctx context.Context, job DesiredResource) (DesiredResource, error) {
	if err := errors.Join(files.MakeParents(f.layout.Path(jobFilesPath)), os.MkdirAll(f.layout.Path(f.root), 0o700)); err != nil {
		return job, err
	}
	for _, w := range f.plan.resources {
		if w.Path == "" || !usesPath(job, w.Path) {
			continue
		}
		if err := cmp.Or(w.Err, f.createPath(ctx, w)); err != nil {
			return job, fmt.Errorf("%s: %w", w.ID, err)
		}
	}
	job.EnvFiles = slices.Clone(job.EnvFiles)
	for i, name := range job.EnvFiles {
		if f.isCopied(name) {
			job.EnvFiles[i] = f.copyOf(name)
		}
	}
	var mounts []schema.Mount
	for _, m := range job.Mounts {
		redirected, err := f.redirect(m)
		if err != nil {
			return job, err
		}
		mounts = append(mounts, redirected...)
	}
	job.Mounts = mounts
	return job, nil
}

// usesPath reports whether one of a job's mounts or env-files contains a path or is inside it.
func usesPath(job DesiredResource, name string) bool {
	return slices.ContainsFunc(job.EnvFiles, func(file string) bool { return pathsOverlap(file, name) }) ||
		slices.ContainsFunc(job.Mounts, func(m schema.Mount) bool { return pathsOverlap(m.Source, name) })
}

func pathsOverlap(a, b string) bool {
	return subpath.Within(path.Clean(a), path.Clean(b)) || subpath.Within(path.Clean(b), path.Clean(a))
}

func (f jobFiles) overlapsDirectory(name string) bool {
	return slices.ContainsFunc(f.plan.resources, func(w DesiredResource) bool { return w.Type == schema.TypeDirectory && pathsOverlap(w.Path, name) })
}

func isFileOrArchive(w DesiredResource) bool {
	return w.Type == schema.TypeFile || w.Type == schema.TypeArchive
}

func (f jobFiles) isCopied(name string) bool {
	return slices.ContainsFunc(f.plan.resources, func(w DesiredResource) bool {
		return isFileOrArchive(w) && subpath.Within(path.Clean(name), path.Clean(w.Path))
	})
}

func (f jobFiles) exists(declared string) bool {
	_, err := os.Lstat(f.layout.Path(declared))
	return err == nil
}

// createPath copies a file or archive. A directory holds data, so it is created on the node if it is missing.
func (f jobFiles) createPath(ctx context.Context, w DesiredResource) error {
	if w.Type == schema.TypeDirectory {
		if f.exists(w.Path) {
			return nil
		}
		_, err := f.pathWriter.makeDirectory(f.plan, w.Path, w.Mode, w.Owner)
		return err
	}
	name := f.layout.Path(f.copyOf(w.Path))
	if err := files.MakeParents(name); err != nil {
		return err
	}
	if w.Type == schema.TypeArchive {
		return f.unpack(ctx, w, name)
	}
	mode, modeErr := files.ParseMode(w.Mode, defaultFileMode(w.Resource))
	owner, ownerErr := files.ParseOwner(w.Owner)
	if err := errors.Join(modeErr, ownerErr); err != nil {
		return err
	}
	return files.Write(name, w.Content, mode, owner)
}

func (f jobFiles) unpack(ctx context.Context, w DesiredResource, dir string) error {
	name, size, err := f.archives.downloadArchive(ctx, w.Resource)
	if err != nil {
		return err
	}
	defer os.Remove(name)
	tarball, err := os.Open(name)
	if err != nil {
		return err
	}
	defer tarball.Close()
	if err := files.CheckFreeSpace(filepath.Dir(dir), size); err != nil {
		return err
	}
	return cmp.Or(archive.Unpack(tarball, dir, size, w.Strip), os.Chmod(dir, 0o755))
}

// redirect returns the mounts that replace m. A directory of the node stays mounted, with the copies mounted
// over the files in it. That needs the files to exist: the engine would create them, and the next
// update would refuse to replace files that the host did not write.
func (f jobFiles) redirect(m schema.Mount) ([]schema.Mount, error) {
	source := path.Clean(m.Source)
	private := []schema.Mount{{Source: f.copyOf(source), Target: m.Target, ReadOnly: m.ReadOnly}}
	if f.isCopied(source) {
		return private, nil
	}
	mayHoldData := func() bool { return m.Create || f.overlapsDirectory(source) }
	mounts := []schema.Mount{m}
	for _, w := range f.plan.resources {
		switch {
		case !isFileOrArchive(w) || !subpath.Within(path.Clean(w.Path), source):
		case f.exists(w.Path):
			target := path.Join(m.Target, strings.TrimPrefix(path.Clean(w.Path), source))
			mounts = append(mounts, schema.Mount{Source: f.copyOf(w.Path), Target: target, ReadOnly: m.ReadOnly})
		case m.ReadOnly || !mayHoldData():
			return private, nil
		default:
			return nil, fmt.Errorf(`%s is inside the writable mount %s and is not on the node yet; make the mount "read-only", or move the file`,
				w.Path, m.Source)
		}
	}
	return mounts, nil
}

// chownSecrets lets a container's user read the copies of secret files.
func (f jobFiles) chownSecrets(ctx context.Context, id string) error {
	for _, w := range f.plan.resources {
		if !isPrivateSecretFileWithoutOwner(w) || !f.exists(f.copyOf(w.Path)) {
			continue
		}
		c, err := f.engine.Inspect(ctx, id)
		if err != nil {
			return err
		}
		user, err := f.containerFiles.lookupUser(ctx, c, c.User)
		if err != nil {
			return err
		}
		if err := os.Lchown(f.layout.Path(f.copyOf(w.Path)), user.UID, -1); err != nil {
			return err
		}
	}
	return nil
}
