// Package written defines how the controller and the hosts describe files that a container writes outside its mounts.
//
// An operator's rules travel in a label of the container, so a change of them replaces it. A kept path lives in a volume whose
// name contains the container and the path. A host uses every such volume that exists, with or without a rule. Backups,
// restores, moves and rollbacks therefore need to know nothing about rules.
package written

import (
	"encoding/json"
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/mesh-control/mesh/internal/project/mountdata"
	"github.com/mesh-control/mesh/internal/shortlist"
	"github.com/mesh-control/mesh/internal/subpath"
	"github.com/mesh-control/mesh/schema"
)

const (
	// InventoryKey is the key in a report's inventory for a [Report].
	InventoryKey = "written"
	// SnapshotPrefix, followed by the index of one of a [Point]'s paths, identifies its files in a restore.
	SnapshotPrefix = "written-"
	// RestoredDirectory, in a container, gets the restored files that must not return to their own paths.
	RestoredDirectory = "/restored"

	volumeInfix   = ":kept:"
	maxPathLength = 1000
)

// CheckKeepable returns an error unless a volume can hold the path.
func CheckKeepable(name string) error {
	if err := CheckPath(name); err != nil {
		return err
	}
	if name == "/" || Covers([]string{"/dev", "/proc", "/sys", "/.mesh"}, name) {
		return fmt.Errorf("%s cannot be kept in a volume", name)
	}
	return nil
}

// CheckPath returns an error unless a rule can name the path.
func CheckPath(name string) error {
	if !path.IsAbs(name) || path.Clean(name) != name || len(name) > maxPathLength || !utf8.ValidString(name) || strings.ContainsFunc(name, unicode.IsControl) {
		return fmt.Errorf("%.100q is not an absolute path in the container, such as /app/uploads", name)
	}
	return nil
}

// Covers reports whether name is within one of the paths, or is the journal of one.
func Covers(paths []string, name string) bool {
	return slices.ContainsFunc(paths, func(p string) bool { return subpath.Within(name, p) || mountdata.WithoutJournalSuffix(name) == p })
}

// VolumeName returns the name of the volume for a kept path. container is an ID within the module.
func VolumeName(container, kept string) string { return container + volumeInfix + kept }

// ParseVolumeName is the inverse of [VolumeName].
func ParseVolumeName(name string) (container, kept string, ok bool) {
	container, kept, ok = strings.Cut(name, volumeInfix)
	return container, kept, ok && !strings.Contains(container, ":")
}

// Path is a file or directory whose data would be lost with its container.
type Path struct {
	Resource string `json:"resource"`
	Path     string `json:"path"`
	Files    int    `json:"files"`
	Bytes    int64  `json:"bytes"`
	Database bool   `json:"database,omitzero"`
	// Startup marks a file from the start-up, which may be a generated key. A Storable one is carried into the next container.
	Startup bool `json:"startup,omitzero"`
	// Storable is set if the host treats the data as the volume of a kept path in a backup or stop. Older hosts do not.
	Storable bool `json:"storable,omitzero"`
}

// Names returns the Path field of each element.
func Names(paths []Path) (names []string) {
	for _, p := range paths {
		names = append(names, p.Path)
	}
	return names
}

// RestoredAt returns where a restore puts the files. Those of an added copy, such as web.2, get a directory of their own. At their
// original path, they would replace the files of all the other copies.
func (p Path) RestoredAt() string {
	if container := path.Base(p.Resource); addedCopy.MatchString(container) && !subpath.Within(p.Path, RestoredDirectory) {
		return path.Join(RestoredDirectory, container, p.Path)
	}
	return p.Path
}

var addedCopy = regexp.MustCompile(`^[^.]+\.\d+$`)

// ScanIn asks a host for the [Path] list of a module.
type ScanIn struct {
	Module string `json:"module"`
	// Containers maps the resources that a release replaces or removes to the paths that it keeps or discards.
	Containers map[string][]string `json:"containers"`
	// NoPoint makes the host write no [Point] for these containers until the module's next scan.
	NoPoint bool `json:"noPoint,omitzero"`
	// All selects every container, for a backup. Such a scan does not end NoPoint. Only hosts with the capability "node-scans" accept it.
	All bool `json:"all,omitzero"`
}

// Point is a restore point that a host has written by itself, for a container that it has removed.
type Point struct {
	ID         string    `json:"id"`
	Module     string    `json:"module"`
	Epoch      int64     `json:"epoch"`
	Generation int64     `json:"generation"` // of the declaration that the host was applying
	Time       time.Time `json:"time"`
	Paths      []Path    `json:"paths"`
	Failure    string    `json:"failure,omitempty"` // set if nothing could be saved
	// Container names the stopped container that still has the files after a failure. Older hosts have removed it.
	Container string `json:"container,omitempty"`
	// Ignored marks a point of files that do not count as data. Its only path is in [RestoredDirectory].
	Ignored bool `json:"ignored,omitzero"`
	// HasData, in a point of ignored or start-up files, is set if their container had a writable mount or other data.
	HasData bool `json:"hasData,omitzero"`
}

// Bytes returns the size of the point's files.
func (p Point) Bytes() (total int64) {
	for _, saved := range p.Paths {
		total += saved.Bytes
	}
	return total
}

// IsStartupFile reports whether the point has one file, which the next container's start-up has written differently.
func (p Point) IsStartupFile() bool { return len(p.Paths) == 1 && p.Paths[0].Startup }

// Reason describes the point in a list.
func (p Point) Reason() string {
	switch {
	case p.Ignored:
		return "ignored files"
	case p.IsStartupFile():
		return "a file from the start-up"
	}
	return "files outside volumes"
}

// DescribeUnsaved explains a point that has a Container.
func (p Point) DescribeUnsaved(node string) (message, remedy string) {
	files := "files outside its volumes"
	if len(p.Paths) > 0 {
		files += " (" + shortlist.Join(Names(p.Paths), ", ", 5) + ")"
	}
	message = fmt.Sprintf("%s had %s that could not be saved, so their stopped container stays on %s: %s", p.Module, files, node, p.Failure)
	remedy = fmt.Sprintf("free space there, and mesh backup ls %s will list them; or delete them with docker rm %s", p.Module, p.Container)
	return message, remedy
}

// Describe tells an operator what became of the files.
func (p Point) Describe(node string) string {
	if p.Container != "" {
		message, remedy := p.DescribeUnsaved(node)
		return message + "; " + remedy
	}
	if p.IsStartupFile() {
		return fmt.Sprintf("%s on %s wrote a different %s as it started; if that is a key, get the old one back and keep it: mesh backup restore %s %s",
			p.Paths[0].Resource, node, p.Paths[0].Path, p.Module, p.ID)
	}
	if len(p.Paths) == 0 {
		return fmt.Sprintf("any data that %s had outside its volumes on %s is lost, because its files could not be listed: %s", p.Module, node, p.Failure)
	}
	text := fmt.Sprintf("%s had data outside its volumes on %s (%s)", p.Module, node, shortlist.Join(Names(p.Paths), ", ", 5))
	if p.Failure != "" {
		return text + ", which is lost because it could not be saved: " + p.Failure
	}
	purpose := "to get it back and keep it"
	if first := p.Paths[0]; first.RestoredAt() != first.Path {
		purpose = "to get it back under " + strings.TrimSuffix(first.RestoredAt(), first.Path)
	}
	return fmt.Sprintf("%s, which is now only in a restore point; %s: mesh backup restore %s %s", text, purpose, p.Module, p.ID)
}

// Report is a host's last knowledge of the written files.
type Report struct {
	Paths  []Path  `json:"paths,omitempty"`
	Points []Point `json:"points,omitempty"`
}

// ReportOf returns the section of a node's report.
func ReportOf(r schema.Report) (section Report) {
	_ = json.Unmarshal(r.Inventory[InventoryKey], &section) // absent if there is nothing to report
	return section
}
