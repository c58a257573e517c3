package catalogue

import (
	"cmp"
	"encoding/json"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/mesh-control/mesh/catalogue/source"
	"github.com/mesh-control/mesh/internal/git/upload"
	"github.com/mesh-control/mesh/schema"
)

// sourceRow is a row of catalogue.sources. ID is 0 until it is stored.
type sourceRow struct {
	ID          int64
	Module      string
	Holder      bool
	Repository  int64
	URL         string
	Path        string
	Commit      string
	Tree        string
	Blob        string
	Document    json.RawMessage
	Error       string
	State       string
	CommittedAt time.Time
	SeenAt      time.Time
}

// moduleFile is the result of reading one module.json. If the file is invalid, Document is nil and Module is
// a best-effort name.
type moduleFile struct {
	Path     string
	Tree     string
	Blob     string
	Known    bool // true if the directory is unchanged since the last recorded commit, so module.json was not read
	Same     bool // true if module.json was read but the module turned out to be unchanged; does not cover nested modules
	Module   string
	Document json.RawMessage
	Compose  *schema.BuiltCompose
	Error    string
}

// commit identifies the git commit whose modules are being written to the database.
type commit struct {
	Repository  int64
	URL         string
	Hash        string
	CommittedAt time.Time
	Now         time.Time
	// Unwatched is true if the repository is no longer watched. Hash is then empty.
	Unwatched bool
}

// sourceRowChanges is the result of [planSources]: rows to insert or replace, IDs to delete, and a summary.
type sourceRowChanges struct {
	Write  []*sourceRow
	Delete []int64
	Report changeSummary
}

// changeSummary lists the modules that a git commit affected, and is stored in catalogue.changes. Its fields
// are sorted lists of module names.
type changeSummary struct {
	Changed   []string `json:"changed,omitempty"`
	Removed   []string `json:"removed,omitempty"`
	Moved     []string `json:"moved,omitempty"`
	Conflicts []string `json:"conflicts,omitempty"`
	Invalid   []string `json:"invalid,omitempty"` // directories with an invalid module.json, which may have no module name
}

// sourceChangePlanner holds the state of one [planSources] call.
type sourceChangePlanner struct {
	commit  commit
	rows    map[*sourceRow]bool // all loaded rows; true if the row must be written
	deleted []int64
	names   map[string]bool // names of the modules whose source directory must be chosen again
	report  changeSummary
}

// planSources computes the changes that a git commit makes to the catalogue.sources table. It does no I/O,
// but may modify the rows argument.
//
// files must hold every module.json in the commit, changed or not.
//
// rows must include this repository's row for each changed path. To detect name conflicts, rows must also
// include every row, from any repository, whose module name appears in files or in a changed path's row.
func planSources(c commit, rows []*sourceRow, files []moduleFile) sourceRowChanges {
	p := &sourceChangePlanner{commit: c, rows: map[*sourceRow]bool{}, names: map[string]bool{}}
	byPath := map[string]*sourceRow{}
	for _, r := range rows {
		p.rows[r] = false
		if r.Repository == c.Repository && r.State != StateRemoved {
			byPath[r.Path] = r
		}
	}
	for _, file := range files {
		if !file.Known && !file.Same {
			p.updateSourceRowFromModuleJSON(byPath[file.Path], file)
		}
	}
	for _, dir := range removedModuleDirs(sortedKeys(byPath), files) {
		p.removeSourceRow(byPath[dir])
	}
	byName := map[string][]*sourceRow{}
	for r := range p.rows {
		if p.names[r.Module] {
			byName[r.Module] = append(byName[r.Module], r)
		}
	}
	for _, name := range sortedKeys(p.names) {
		p.resolveNameOwner(name, byName[name])
	}
	return p.sortedRowChanges()
}

// removedModuleDirs returns the recorded module directories that have no module.json in the new commit. files
// is the result of scanning that commit.
//
// The scan does not descend into unchanged directories. A module nested in such a directory is therefore
// absent from files, but does not count as removed.
func removedModuleDirs(recorded []string, files []moduleFile) []string {
	found, unchanged := map[string]bool{}, map[string]bool{}
	for _, r := range files {
		found[r.Path] = true
		if r.Known {
			unchanged[r.Path] = true
		}
	}
	return slices.DeleteFunc(recorded, func(dir string) bool { return found[dir] || isBelowAny(dir, unchanged) })
}

// isBelowAny reports whether dir is inside one of the directories.
func isBelowAny(dir string, directories map[string]bool) bool {
	for dir != "" {
		dir = path.Dir(dir)
		if dir == "." {
			dir = ""
		}
		if directories[dir] {
			return true
		}
	}
	return false
}

func (p *sourceChangePlanner) updateSourceRowFromModuleJSON(r *sourceRow, file moduleFile) {
	if r != nil && r.Holder && file.Document != nil && r.Module != file.Module {
		p.markRemoved(r, fmt.Sprintf("%s: module was renamed to %q", p.moduleFilePath(r.Path), file.Module))
		r = nil
	}
	if r == nil {
		r = &sourceRow{Repository: p.commit.Repository, URL: p.commit.URL, Path: file.Path}
	}
	if r.Module != "" {
		p.names[r.Module] = true
	}
	r.Commit, r.CommittedAt, r.SeenAt = p.commit.Hash, p.commit.CommittedAt, p.commit.Now
	r.Tree, r.Blob, r.Document, r.Error = file.Tree, file.Blob, file.Document, file.Error
	switch {
	case file.Document == nil:
		r.State = StateInvalid
		if !r.Holder {
			r.Module = file.Module
		}
		p.report.Invalid = append(p.report.Invalid, r.Path)
	case r.Holder:
		r.State = StateOK
		p.report.Changed = append(p.report.Changed, r.Module)
	default: // this module.json does not own its module name, so it is in conflict until resolveNameOwner picks an owner
		r.State = StateConflict
		r.Module = file.Module
	}
	if r.Module != "" {
		p.names[r.Module] = true
	}
	p.rows[r] = true
}

func (p *sourceChangePlanner) moduleFilePath(moduleDir string) string {
	return path.Join(moduleDir, source.FileName)
}

// removeSourceRow handles a directory whose module.json no longer exists. If the directory owns its module
// name, its row is kept and marked as removed. Otherwise the row is deleted. (When several directories
// declare the same name, only one owns it.)
func (p *sourceChangePlanner) removeSourceRow(r *sourceRow) {
	if r.Module != "" {
		p.names[r.Module] = true
	}
	if !r.Holder {
		p.deleteRow(r)
		return
	}
	if p.commit.Unwatched {
		p.markRemoved(r, unwatchedMessage(p.commit.URL, p.moduleFilePath(r.Path)))
		return
	}
	p.markRemoved(r, fmt.Sprintf("%s: not in %s at commit %s; a module's directory must contain a %s",
		p.moduleFilePath(r.Path), p.commit.URL, shortHash(p.commit.Hash), source.FileName))
}

// markRemoved marks the module in row r as removed, with message as the reason. The row itself is kept.
func (p *sourceChangePlanner) markRemoved(r *sourceRow, message string) {
	p.names[r.Module] = true
	r.State, r.Error = StateRemoved, message
	r.SeenAt = p.commit.Now
	if !p.commit.Unwatched {
		r.Commit, r.CommittedAt = p.commit.Hash, p.commit.CommittedAt
	}
	p.rows[r] = true
}

func (p *sourceChangePlanner) deleteRow(r *sourceRow) {
	if r.ID != 0 {
		p.deleted = append(p.deleted, r.ID)
	}
	delete(p.rows, r)
}

// resolveNameOwner decides which module.json owns a module name when several declare it. rows has one element
// per file.
//
// The current owner keeps the name until its file is removed. The name then goes to the oldest row in the
// same repository or, if there is none, to the oldest row overall.
func (p *sourceChangePlanner) resolveNameOwner(name string, rows []*sourceRow) {
	var holder *sourceRow
	var claims []*sourceRow
	for _, r := range rows {
		switch {
		case r.Holder:
			holder = r
		case r.State == StateConflict:
			claims = append(claims, r)
		}
	}
	slices.SortFunc(claims, func(a, b *sourceRow) int { return p.compareCandidatesForModuleName(holder, a, b) })
	next := slices.IndexFunc(claims, func(claim *sourceRow) bool { return claim.mayInheritName(holder) })
	if (holder == nil || holder.State == StateRemoved) && next >= 0 {
		successor := claims[next]
		claims = slices.Delete(claims, next, next+1)
		if holder != nil {
			p.deleteRow(holder)
			if holder.Repository != successor.Repository || holder.Path != successor.Path {
				p.report.Moved = append(p.report.Moved, name)
			}
		}
		successor.Holder, successor.State, successor.Error = true, StateOK, ""
		p.rows[successor] = true
		p.report.Changed = append(p.report.Changed, name)
		holder = successor
	}
	for _, claim := range claims {
		remedy := "rename one of them"
		if upload.ModuleOf(holder.URL) == name {
			remedy += ", or replace the snapshot: mesh repo add " + claim.URL + " --confirm " + name
		}
		claim.Error = fmt.Sprintf("module %q is defined twice: %s in %s, which came first and is used, and %s in %s; %s",
			name, p.moduleFilePath(holder.Path), holder.URL, p.moduleFilePath(claim.Path), claim.URL, remedy)
		p.rows[claim] = true
		p.report.Conflicts = append(p.report.Conflicts, name)
	}
	if holder != nil && holder.State == StateRemoved && p.rows[holder] {
		p.report.Removed = append(p.report.Removed, name)
	}
}

func (p *sourceChangePlanner) compareCandidatesForModuleName(previousOwner, a, b *sourceRow) int {
	if previousOwner != nil && (a.Repository == previousOwner.Repository) != (b.Repository == previousOwner.Repository) {
		if a.Repository == previousOwner.Repository {
			return -1
		}
		return 1
	}
	if (a.ID == 0) != (b.ID == 0) {
		if b.ID == 0 {
			return -1
		}
		return 1
	}
	return cmp.Or(cmp.Compare(a.ID, b.ID), strings.Compare(a.Path, b.Path))
}

func (p *sourceChangePlanner) sortedRowChanges() sourceRowChanges {
	o := sourceRowChanges{Delete: p.deleted, Report: p.report}
	for r, write := range p.rows {
		if write {
			o.Write = append(o.Write, r)
		}
	}
	slices.SortFunc(o.Write, func(a, b *sourceRow) int {
		return cmp.Or(cmp.Compare(a.Repository, b.Repository), strings.Compare(a.Path, b.Path), strings.Compare(a.Module, b.Module))
	})
	for _, list := range []*[]string{&o.Report.Changed, &o.Report.Removed, &o.Report.Moved, &o.Report.Conflicts, &o.Report.Invalid} {
		slices.Sort(*list)
		*list = slices.Compact(*list)
	}
	return o
}

func sortedKeys[V any](m map[string]V) []string {
	keys := make([]string, 0, len(m))
	for key := range m {
		keys = append(keys, key)
	}
	slices.Sort(keys)
	return keys
}
