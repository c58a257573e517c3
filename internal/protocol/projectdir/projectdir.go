// Package projectdir names the directories in which a node stores the writable mounts of a Compose project.
//
// No such directory is inside another. A container could put a symbolic link there, and so make the engine mount any path of
// the node without a grant.
package projectdir

import (
	"encoding/json"
	"net/url"
	"path"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/schema"
)

// InventoryKey is the key in a report's inventory that lists the paths of the node's project directories.
const InventoryKey = "projectDirectories"

// Pattern matches the project directories of all modules, including those whose files are mounted singly.
const Pattern = "/var/lib/mesh/*/project*/*"

// namePrefix sets the name of a directory apart from that of a volume.
const namePrefix = "./"

// Root returns the directory that contains a module's project directories.
func Root(module string) string { return "/var/lib/mesh/" + module + "/project" }

// Base returns the last element of the path that stores a directory of the project.
func Base(relative string) string {
	base := url.PathEscape(relative)
	if strings.Trim(base, ".") == "" {
		return strings.ReplaceAll(base, ".", "%2E")
	}
	return base
}

// Path returns the path on the node for a name such as "./data", or "" if name is that of a volume.
func Path(module, name string) string {
	relative, ok := strings.CutPrefix(name, namePrefix)
	if !ok || relative == "" {
		return ""
	}
	return Root(module) + "/" + Base(relative)
}

// Name is the inverse of [Path]. It returns "" for any other path.
func Name(module, source string) string {
	relative, err := url.PathUnescape(path.Base(source))
	if err != nil || Path(module, namePrefix+relative) != source {
		return ""
	}
	return namePrefix + relative
}

// NameOf returns the name of a mount's volume or project directory, or "" if it has neither.
func NameOf(module string, m schema.Mount) string {
	if m.Volume != "" {
		return m.Volume
	}
	return Name(module, m.Source)
}

// WithVolumes returns a module's volumes, followed by those of its project directories that are not names of one.
func WithVolumes(module string, all []schema.Volume, directories []string) []schema.Volume {
	existing := slices.DeleteFunc(slices.Clone(all), func(v schema.Volume) bool { return v.Module != module })
	for _, dir := range directories {
		name := Name(module, dir)
		if name != "" && !slices.ContainsFunc(existing, func(v schema.Volume) bool { return v.HasName(name) }) {
			existing = append(existing, schema.Volume{Module: module, Name: name})
		}
	}
	return existing
}

// Below returns the path of the directory inner within outer, which are names.
func Below(inner, outer string) (relative string, ok bool) {
	if outer == namePrefix+"." {
		relative, ok = strings.CutPrefix(inner, namePrefix)
		return relative, ok && inner != outer && !strings.HasPrefix(relative+"/", "../")
	}
	relative, ok = strings.CutPrefix(inner, outer+"/")
	return relative, ok && !strings.HasPrefix(relative+"/", "../")
}

// Contains reports whether a path is in one of a module's project directories.
func Contains(module, name string) bool {
	return strings.HasPrefix(name, Root(module)+"/") || strings.HasPrefix(name, Root(module)+"-files/")
}

// Reported returns a module's entries in a report's [InventoryKey].
func Reported(section json.RawMessage, module string) (paths []string) {
	var all []string
	_ = json.Unmarshal(section, &all) // a node may report none
	for _, dir := range all {
		if Contains(module, dir) {
			paths = append(paths, dir)
		}
	}
	return paths
}
