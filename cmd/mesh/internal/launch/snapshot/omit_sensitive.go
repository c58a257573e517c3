package snapshot

import (
	"fmt"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/git/upload"
	"github.com/mesh-control/mesh/internal/git/worktree"
	"github.com/mesh-control/mesh/internal/shellword"
	"github.com/mesh-control/mesh/internal/subpath"
)

// sensitiveFiles holds the kind of each file that a snapshot leaves out for its content, by name.
type sensitiveFiles map[string]sensitiveKind

// findSensitiveFiles returns the credentials, backups and dumps that git does not track. It fails for a credential of a mesh that
// git tracks, which a build from the repository would publish too. Other tracked files are their author's choice.
func findSensitiveFiles(files map[string]worktree.File) (sensitiveFiles, error) {
	found := sensitiveFiles{}
	for _, name := range slices.Sorted(maps.Keys(files)) {
		switch kind := classify(files[name]); {
		case kind != "" && !files[name].Tracked:
			found[name] = kind
		case kind.opensMesh():
			return nil, fmt.Errorf("%s is %s, and git tracks it, so a deploy could publish it; run git rm --cached %s, and replace it if it was pushed",
				name, kind, shellword.Quote(name))
		}
	}
	if slices.Contains(slices.Collect(maps.Values(found)), redisDump) { // a server's own file is data that the project starts with
		dataDirs := findSources(files, redisDataTarget)
		maps.DeleteFunc(found, func(name string, kind sensitiveKind) bool {
			return kind == redisDump && path.Dir(name) != "." && isWithinAny(name, dataDirs)
		})
	}
	return found, nil
}

// describe returns the names of the files with their kinds.
func (f sensitiveFiles) describe() (names []string) {
	for name, kind := range f {
		names = append(names, name+" ("+string(kind)+")")
	}
	return names
}

// refuseSeeds fails if one of the dumps initialises a database of the project, which would otherwise start empty.
func (f sensitiveFiles) refuseSeeds(files map[string]worktree.File, inGit bool) error {
	if !slices.Contains(slices.Collect(maps.Values(f)), sqlDump) {
		return nil
	}
	seeds := findSources(files, seedTarget)
	for _, name := range slices.Sorted(maps.Keys(f)) {
		if f[name] != sqlDump || !isWithinAny(name, seeds) {
			continue
		}
		remedy := "git add " + shellword.Quote(name)
		if !inGit {
			remedy = "git init && git add --all"
		}
		return fmt.Errorf("%s initialises a database, but a dump is uploaded only if git tracks it; if the project may contain its data, run %s", name, remedy)
	}
	return nil
}

// These match a mount or a COPY with the directory from which a database's image reads its first data, and capture the source.
var (
	seedTarget      = regexp.MustCompile(`(?m)^[^#\n]*?([\w./*-]+)["']?(?:[:, ]+|\s+target: *)["']?/docker-entrypoint-initdb\.d`)
	redisDataTarget = regexp.MustCompile(`(?m)^[^#\n]*?(\./[\w./-]+)["']?(?::|\s+target: *)["']?(?:/bitnami/\w+)?/data\b`)
)

// findSources returns the paths that a pattern captures in the Compose files and Dockerfiles. It reads their text, because an
// expanded module would not show the files that have been left out.
func findSources(files map[string]worktree.File, pattern *regexp.Regexp) (sources []string) {
	for name, file := range files {
		if extension := path.Ext(name); extension != ".yaml" && extension != ".yml" && !strings.Contains(path.Base(name), "Dockerfile") {
			continue
		}
		text, _ := file.Read(upload.PartBytes) // packing the file reports the error
		for _, match := range pattern.FindAllSubmatch(text, -1) {
			sources = append(sources, path.Join(path.Dir(name), string(match[1])))
		}
	}
	return sources
}

// isWithinAny reports whether a file is at or below one of the paths, or matches it as a pattern.
func isWithinAny(name string, paths []string) bool {
	return slices.ContainsFunc(paths, func(source string) bool {
		matches, _ := path.Match(source, name) // the captured characters cannot form an invalid pattern
		return matches || subpath.WithinRelative(name, source)
	})
}
