package host

import (
	"errors"
	"os"
	"slices"

	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/schema"
)

// pathWriter creates the files and directories that modules declare.
type pathWriter struct {
	*environment
	containerFiles *containerFileStore
	locks          *nodeLocks
	node           *nodeState
	owned          *ownedResourceStore
}

func (pw *pathWriter) writeDeclaredFile(p *modulePlan, w DesiredResource) error {
	mode, err := files.ParseMode(w.Mode, defaultFileMode(w.Resource))
	if err != nil {
		return err
	}
	owner, err := files.ParseOwner(w.Owner)
	if err != nil {
		return err
	}
	name := pw.layout.Path(w.Path)
	if err := files.MakeParents(name); err != nil {
		return err
	}
	var readers []int
	if isPrivateSecretFileWithoutOwner(w) {
		readers = pw.owned.get(w.ID).Readers
	}
	if len(readers) > 0 {
		err = writeSharedSecret(name, w.Content, mode, readers)
	} else {
		err = files.Write(name, w.Content, mode, owner)
	}
	if err != nil {
		return err
	}
	pw.callFaultInjectionHook(PointFile)
	return pw.recordOwnedPath(p, w, readers...)
}

// recordOwnedPath records that this host created the path of resource w. If the resource had a different path
// before, the old one is removed.
func (pw *pathWriter) recordOwnedPath(p *modulePlan, w DesiredResource, readers ...int) error {
	name, before := pw.layout.Path(w.Path), pw.owned.get(w.ID)
	if before.Path != "" && before.Path != name && before.Type == w.Type && !pw.isPathStillDeclared(p, before) {
		if err := removeOwnedPath(before); err != nil {
			return err
		}
	}
	return pw.owned.set(w.ID, ownedResource{Type: w.Type, Path: name, Spec: w.Spec, Readers: readers})
}

// isPathStillDeclared reports whether any desired resource has o's type and path. That happens when a
// resource's id changes but its path does not, or another module takes the path over.
func (pw *pathWriter) isPathStillDeclared(p *modulePlan, o ownedResource) bool {
	declaresPath := func(r schema.Resource) bool { return r.Type == o.Type && pw.layout.Path(r.Path) == o.Path }
	return slices.ContainsFunc(p.nodeResources, declaresPath) || slices.ContainsFunc(pw.node.currentDeclaration().Resources, func(r schema.Resource) bool {
		return schema.ModuleOf(r.ID) != p.module && declaresPath(r)
	})
}

// removeOwnedPath removes a file or archive that this host created. Directories are never removed.
func removeOwnedPath(o ownedResource) error {
	switch o.Type {
	case schema.TypeFile:
		if err := os.Remove(o.Path); err != nil && !errors.Is(err, os.ErrNotExist) {
			return err
		}
	case schema.TypeArchive:
		return removeArchive(o.Path)
	}
	return nil
}
