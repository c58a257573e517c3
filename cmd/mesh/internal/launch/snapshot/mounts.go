package snapshot

import (
	"cmp"
	"encoding/json"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/git/worktree"
	"github.com/mesh-control/mesh/internal/project"
	"github.com/mesh-control/mesh/internal/project/mountdata"
	"github.com/mesh-control/mesh/internal/subpath"
	"github.com/mesh-control/mesh/schema"
)

// writableMounts returns the project's paths that containers can write to, by the directory that the host syncs for them.
func (s *Snapshot) writableMounts(module *schema.Module) map[string][]string {
	mounts := map[string][]string{}
	for _, synced := range module.Resources {
		artifact := module.Artifacts[synced.Artifact]
		if synced.SyncTo == "" || artifact.Kind != schema.KindArchive {
			continue
		}
		var inner []string
		for _, r := range module.Resources {
			for _, m := range r.Mounts {
				if subpath.WithinRelative(m.Source, synced.SyncTo) {
					inner = append(inner, strings.TrimPrefix(m.Source, path.Clean(synced.SyncTo)))
				}
			}
		}
		if inner == nil { // a service writes to it, or a mount contains it
			inner = []string{"."}
		}
		for _, root := range s.directoriesAtDepth(path.Clean(artifact.Path), synced.Strip) {
			for _, name := range inner {
				mounts[root] = append(mounts[root], path.Join(root, name))
			}
		}
	}
	return mounts
}

func (s *Snapshot) directoriesAtDepth(dir string, depth int) (dirs []string) {
	for _, name := range s.namesIn(dir) {
		if parts := strings.Split(relativeName(dir, name), "/"); len(parts) > depth && name != dir {
			dirs = append(dirs, path.Join(dir, path.Join(parts[:depth]...)))
		}
	}
	return slices.Compact(dirs)
}

func relativeName(dir, name string) string {
	if name == dir {
		return "."
	}
	return strings.TrimPrefix(name, dir+"/")
}

// RecordMounts returns a module.json that specifies whether each writable mount of the expanded module is source or data. It
// returns nil if the file already does, or if git decides.
func (s *Snapshot) RecordMounts(expanded *schema.Module) ([]byte, error) {
	if s.tree.InGit() || expanded.Compose == nil {
		return nil, nil
	}
	contents := s.classifyMounts(expanded)
	if len(contents) == len(expanded.Compose.Mounts) {
		return nil, nil
	}
	module, err := s.readModule()
	if err != nil {
		return nil, err
	}
	module.Compose.Mounts, expanded.Compose.Mounts = contents, contents
	return project.FormatModuleJSON(module)
}

// classifyMounts returns compose.mounts, completed for every writable mount.
func (s *Snapshot) classifyMounts(module *schema.Module) map[string]schema.MountContent {
	contents := map[string]schema.MountContent{}
	for name, content := range cmp.Or(module.Compose, &schema.Compose{}).Mounts {
		contents[path.Clean(name)] = content
	}
	isTracked := func(name string) bool { return s.files[name].Tracked && !isPlaceholder(name) }
	for _, mount := range slices.Concat(slices.Collect(maps.Values(s.writableMounts(module)))...) {
		switch {
		case contents[mount] != "":
		case s.tree.InGit() && !slices.ContainsFunc(s.namesIn(mount), isTracked):
			contents[mount] = schema.MountData
		case s.tree.InGit(), module.Compose == nil: // its author wrote "sync-to"
			contents[mount] = schema.MountSource
		case s.looksLikeSource(mount):
			contents[mount] = schema.MountSource
			for _, dir := range s.directoriesAtDepth(mount, 1) {
				if dataName.MatchString(path.Base(dir)) {
					contents[dir] = cmp.Or(contents[dir], schema.MountData)
				}
			}
		default:
			contents[mount] = schema.MountData
		}
	}
	return contents
}

var (
	dataName   = regexp.MustCompile(`(?i)(data|(^|[/_.-])(uploads?|storage|backups?|state|logs?|cache|volumes?))($|[/_.-])`)
	sourceName = regexp.MustCompile(`(?i)^(\.|app|src|html|www|public|site|static|templates|scripts|conf|conf\.d)$`)
	sourceFile = regexp.MustCompile(`(?i)(\.(html?|css|[cm]?[jt]sx?|py|rb|php|go|sh|sql|conf|template)|Caddyfile)$`)
)

// looksLikeSource guesses what a mount holds. Mistaking source for data only withholds an edit, and with notice.
func (s *Snapshot) looksLikeSource(mount string) bool {
	others := slices.DeleteFunc(s.namesIn(mount), func(name string) bool { return sourceFile.MatchString(name) || isPlaceholder(name) })
	return !dataName.MatchString(mount) && (sourceName.MatchString(path.Base(mount)) || len(others) == 0)
}

func isPlaceholder(name string) bool {
	return slices.Contains([]string{".gitkeep", ".keep", ".gitignore"}, path.Base(name))
}

// listData adds a [mountdata.ListFile] to each synced directory, and notes on what later deploys do not update.
func (s *Snapshot) listData(module *schema.Module) {
	contents := s.classifyMounts(module)
	var source, data, untracked, databases []string
	lists := map[string][]byte{}
	for root, mounts := range s.writableMounts(module) {
		listed := []string{}
		for _, mount := range mounts {
			if contents[mount] == schema.MountSource {
				source = append(source, mount)
			}
			for _, name := range s.namesIn(mount) {
				dir, isData := mountdata.Outermost(name, func(dir string) bool { return subpath.WithinRelative(dir, mount) && contents[dir] == schema.MountData })
				switch database, isDatabase := s.databaseOf(name); {
				case name == project.ModuleFile:
					continue
				case isData:
					data, listed = append(data, dir), append(listed, relativeName(root, dir))
				case isDatabase: // the host recognises it
					databases = append(databases, database)
				case s.tree.InGit() && !s.files[name].Tracked:
					untracked, listed = append(untracked, name), append(listed, relativeName(root, name))
				default:
					continue
				}
				s.notSource[name] = true
			}
		}
		slices.Sort(listed)
		list := path.Join(root, mountdata.ListFile)
		lists[list], _ = json.Marshal(slices.Compact(listed)) // strings can always be encoded
		s.notSource[list] = true
	}
	s.Add(lists)
	remedy := `to ship edits, mark it as "source" under compose.mounts in module.json`
	if !s.tree.InGit() {
		s.note("mounted as source, which each deploy updates: %s", source)
	} else if module.Compose == nil || len(module.Compose.Mounts) == 0 {
		remedy = "to ship edits, add its files to git"
	}
	s.note("mounted as data, which is copied to the node once and never updated: %s; "+remedy, data)
	s.note("untracked files in a writable mount are copied to the node once and never updated: %s; to ship edits, add them to git", untracked)
	s.note("databases are copied to the node once and never updated: %s", databases)
}

// databaseOf returns the database file or directory that a file belongs to.
func (s *Snapshot) databaseOf(name string) (database string, found bool) {
	database = mountdata.WithoutJournalSuffix(name)
	if file, exists := s.files[database]; exists && isDatabaseFile(database, file) {
		return database, true
	}
	return mountdata.Outermost(path.Dir(name), func(dir string) bool {
		return slices.ContainsFunc(mountdata.ServerFiles, func(file string) bool { return s.files[path.Join(dir, file)].Open != nil })
	})
}

func isDatabaseFile(name string, file worktree.File) bool {
	header, _ := file.Read(mountdata.HeaderBytes) // packing the file reports the error
	return mountdata.IsDatabaseFile(name, header)
}
