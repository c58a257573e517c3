package host

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/schema"
)

// Wanted is a declared resource, with what decides whether reality is it.
type Wanted struct {
	schema.Resource
	// Spec is a hash of the definition, in declared names. Of a file: contents, mode, owner.
	Spec string
	// Trigger is a hash of what restarts it without changing its definition: a service's
	// restart-on and the archive its program is in, the archives a container mounts.
	Trigger string
	// Content of a file, opened; in memory only.
	Content []byte
	// Err says why it cannot even be planned, such as a sealed value for another node.
	Err error

	unsealed map[string][]byte // Secrets, opened; in memory only
}

// want resolves the resources of a declaration: sealed values are opened, definitions hashed.
func (h *Host) want(resources []schema.Resource) []Wanted {
	p := newPaths(h.layout, resources)
	all := make([]Wanted, len(resources))
	files := map[string][]byte{} // by declared path, as they will be
	for i, r := range resources {
		all[i] = Wanted{Resource: r}
		if r.Type == schema.TypeFile {
			if all[i].Content, all[i].Err = h.content(r); all[i].Err == nil {
				all[i].Content = withConnectionURL(r, all[i].Content, resources)
				all[i].Spec = fileSpec(all[i])
			}
			files[path.Clean(r.Path)] = all[i].Content
		}
	}
	for i := range all {
		if all[i].Type != schema.TypeFile {
			all[i].Spec, all[i].Err = h.spec(&all[i], p, files)
		}
	}
	for i := range all {
		all[i].Trigger = trigger(all[i], all)
		if w := &all[i]; w.RunOnce && w.Trigger != "" && w.Err == nil { // a new archive is a new run
			w.Spec, w.Trigger = hashOf(w.Spec, w.Trigger), ""
		}
	}
	return all
}

func (h *Host) spec(w *Wanted, p paths, files map[string][]byte) (string, error) {
	switch w.Type {
	case schema.TypeDirectory:
		return hashOf(w.Path, w.Mode, w.Owner), nil
	case schema.TypeArchive:
		return archiveSpec(w.Resource), nil
	case schema.TypeContainer:
		if len(w.RestartOn) > 0 {
			return "", errors.New("restart-on: not a field of a container")
		}
		var err error
		if w.unsealed, err = h.unsealAll(w.Resource); err != nil {
			return "", err
		}
		return definitionSpec(w.Resource, p, files)
	case schema.TypeService:
		return definitionSpec(w.Resource, p, files)
	}
	return "", fmt.Errorf("unknown type %q", w.Type)
}

func fileSpec(w Wanted) string {
	sum := sha256.Sum256(w.Content)
	return hashOf(w.Path, w.Mode, w.Owner, hex.EncodeToString(sum[:]))
}

func archiveSpec(r schema.Resource) string {
	if r.SyncTo != "" {
		return hashOf(r.Path, r.Digest, fmt.Sprint(r.Strip), r.SyncTo)
	}
	return hashOf(r.Path, r.Digest, fmt.Sprint(r.Strip))
}

// definitionSpec leaves out what can change without making the thing anew: the order, and
// how its health is seen. The contents of env-files are part of it, as env is: those that they will
// have, where they are declared as well.
func definitionSpec(r schema.Resource, p paths, files map[string][]byte) (string, error) {
	r.After, r.Health, r.RestartOn = nil, nil, nil
	data, err := schema.Canonical(r)
	if err != nil {
		return "", err
	}
	parts := []string{string(data)}
	for _, name := range r.EnvFiles {
		text, declared := files[path.Clean(name)]
		if !declared {
			var err error
			if text, err = os.ReadFile(p.real(name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
				return "", fmt.Errorf("env-file: %w", err)
			}
		}
		parts = append(parts, hashOf(string(text)))
	}
	return hashOf(parts...), nil
}

// trigger hashes what w has to be restarted for.
func trigger(w Wanted, all []Wanted) string {
	specs := map[string]string{}
	for _, other := range all {
		archive := other.Type == schema.TypeArchive
		switch w.Type {
		case schema.TypeService:
			if refers(w.RestartOn, w.ID, other.ID) || archive && within(path.Clean(w.Exec), path.Clean(other.Path)) {
				specs[other.ID] = other.Spec
			}
		case schema.TypeContainer:
			// A bind mount stays with the directory it found; only a new start looks again.
			if archive && slices.ContainsFunc(w.Mounts, func(m schema.Mount) bool {
				source := path.Clean(m.Source)
				return within(source, path.Clean(other.Path)) || other.SyncTo != "" && within(source, path.Clean(other.SyncTo))
			}) {
				specs[other.ID] = other.Spec
			}
		}
	}
	if len(specs) == 0 {
		return ""
	}
	var parts []string
	for _, id := range slices.Sorted(maps.Keys(specs)) {
		parts = append(parts, id, specs[id])
	}
	return hashOf(parts...)
}

// refers says whether ids, written whole or relative to from's module, name id.
func refers(ids []string, from, id string) bool {
	module, _, _ := strings.Cut(from, "/")
	return slices.Contains(ids, id) || slices.ContainsFunc(ids, func(short string) bool {
		return module+"/"+short == id
	})
}

func hashOf(parts ...string) string {
	sum := sha256.New()
	for _, part := range parts {
		fmt.Fprintf(sum, "%d:%s", len(part), part)
	}
	return "sha256:" + hex.EncodeToString(sum.Sum(nil))
}
