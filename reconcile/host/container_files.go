package host

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/internal/subpath"
	"github.com/mesh-control/mesh/reconcile/host/engine"
	"github.com/mesh-control/mesh/schema"
)

// containerFilesPath is the directory for the files that containers declare in their "files" field. Only root
// can access it. Each version of a container has its own subdirectory, grouped by module.
//
// The files must survive a reboot, because the engine may start the containers before mesh-host runs.
const containerFilesPath = "/var/lib/mesh/host.files"

// containerFileStore holds the files that containers mount, and finds the users who must read them.
type containerFileStore struct {
	*environment

	users sync.Map // caches the results of lookupUser
}

// containerFileSourcePath returns the path on the node of a file that is mounted into container w. index is
// the file's position in the container's "files" list.
func (s *containerFileStore) containerFileSourcePath(w DesiredResource, index int) string {
	if w.run != "" {
		return filepath.Join(s.layout.Path(jobFilesPath), w.run, strconv.Itoa(index))
	}
	version := fmt.Sprintf("%s.%.16s", w.ID, strings.TrimPrefix(w.Spec, "sha256:"))
	return filepath.Join(s.layout.Path(containerFilesPath), version, strconv.Itoa(index))
}

// writeContainerFiles writes the entries of a container's "files" field to the node's disk. It returns the
// mounts that make them visible in the container.
func (s *containerFileStore) writeContainerFiles(w DesiredResource) ([]schema.Mount, error) {
	var mounts []schema.Mount
	for i, f := range w.Files {
		name := s.containerFileSourcePath(w, i)
		mode, err := s.writeContainerFile(name, w, f)
		if err != nil {
			return nil, fmt.Errorf("write container file %s: %w", f.Target, err)
		}
		mounts = append(mounts, schema.Mount{Source: name, Target: f.Target, ReadOnly: w.ReadOnly || mode&0o222 == 0})
	}
	return mounts, nil
}

func (s *containerFileStore) writeContainerFile(name string, w DesiredResource, f schema.ContainerFile) (fs.FileMode, error) {
	data, defaultMode := f.Data, fs.FileMode(0o644)
	if f.Content != nil {
		text, err := w.expandSecrets(*f.Content)
		if err != nil {
			return 0, err
		}
		data = []byte(text)
	}
	if fileReferencesSecret(w, f) {
		defaultMode = 0o400
	}
	mode, err := files.ParseMode(f.Mode, defaultMode)
	if err != nil {
		return 0, err
	}
	if err := errors.Join(files.MakeParents(s.layout.Path(containerFilesPath)), os.MkdirAll(filepath.Dir(name), 0o700)); err != nil {
		return 0, err
	}
	return mode, files.Write(name, data, mode, files.KeepOwner)
}

func fileReferencesSecret(w DesiredResource, f schema.ContainerFile) bool {
	if len(w.Secrets) == 0 || f.Content == nil {
		return false
	}
	references, _ := schema.References(*f.Content)
	return len(references) > 0
}

// chownContainerFiles sets the owner of each entry in a container's "files". If a file declares no owner and
// is not world-readable, the container's user becomes its owner. The container must already exist, because
// user names are looked up in its /etc/passwd.
func (s *containerFileStore) chownContainerFiles(ctx context.Context, w DesiredResource, id string) error {
	if len(w.Files) == 0 {
		return nil
	}
	c, err := s.engine.Inspect(ctx, id)
	if err != nil {
		return err
	}
	for i, f := range w.Files {
		name, user := s.containerFileSourcePath(w, i), f.Owner
		info, err := os.Stat(name)
		if err != nil {
			return fmt.Errorf("set owner of container file %s: %w", f.Target, err)
		}
		if user == "" && info.Mode()&0o004 == 0 {
			user = c.User
		}
		if user == "" {
			continue
		}
		owner, err := s.lookupUser(ctx, c, user)
		if err == nil {
			err = errors.Join(os.Chown(name, owner.UID, owner.GID), os.Chmod(name, info.Mode())) // chmod again, because chown clears setuid and setgid
		}
		if err != nil {
			return fmt.Errorf("set owner of container file %s: %w", f.Target, err)
		}
	}
	return nil
}

// pruneContainerFiles deletes the files that writeContainerFiles wrote for a module, except those that the
// given containers still mount.
func (s *containerFileStore) pruneContainerFiles(module string, containers []engine.Container) error {
	dir := filepath.Join(s.layout.Path(containerFilesPath), module)
	versions, _ := os.ReadDir(dir)
	var problems []error
	for _, version := range versions {
		name := filepath.Join(dir, version.Name())
		if !slices.ContainsFunc(containers, func(c engine.Container) bool {
			w := DesiredResource{ID: c.Resource(), Spec: c.Labels[engine.LabelSpec]}
			return subpath.Within(s.containerFileSourcePath(w, 0), name)
		}) {
			problems = append(problems, os.RemoveAll(name))
		}
	}
	_ = os.Remove(dir) // succeeds only if the directory is empty
	return errors.Join(problems...)
}
