package plugins

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"slices"

	"github.com/mesh-control/mesh/genesis/internal/layout"
	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/schema"
)

// File holds an installation's [Set], if it ever had a plugin. The path is relative to the installation directory.
const File = "genesis/plugins.json"

// maxBytes limits the source of all plugins. A restore reads it, encoded twice, from an entry of at most 64 MiB.
const maxBytes = 16 << 20

// Plugin is the source of one plugin.
type Plugin struct {
	Files map[string][]byte `json:"files"` // by relative path
}

// Digest identifies the source.
func (p Plugin) Digest() string {
	text, _ := json.Marshal(p.Files) // cannot fail, and sorts the paths
	return schema.Digest(text)
}

// Set holds plugins by ID.
type Set map[string]Plugin

// Load returns the plugins of an installation.
func Load(l layout.Layout) (Set, error) {
	set := Set{}
	if err := files.ReadJSON(l.Path(File), &set); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("read the installation's plugins: %w", err)
	}
	return set, nil
}

// IDs returns the sorted IDs.
func (s Set) IDs() []string { return slices.Sorted(maps.Keys(s)) }

// Has reports whether the set has a plugin.
func (s Set) Has(id string) bool {
	_, found := s[id]
	return found
}

// Add reads the plugin in a directory, replaces any with the same ID, and returns that ID. It reports omitted files to out.
func (s Set) Add(dir string, out io.Writer) (string, error) {
	plugin, err := readDirectory(dir, out)
	if err != nil {
		return "", fmt.Errorf("read the plugin in %s: %w", dir, err)
	}
	id, err := plugin.findID()
	if err != nil {
		return "", fmt.Errorf("read the plugin in %s: %w", dir, err)
	}
	s[id] = plugin
	size := 0
	for _, p := range s {
		for _, content := range p.Files {
			size += len(content)
		}
	}
	if size > maxBytes {
		return "", fmt.Errorf("with %s, the plugins' files exceed %d MiB: remove those that the build does not need", dir, maxBytes>>20)
	}
	return id, nil
}
