package snapshot

import (
	"io"
	"path"
	"slices"

	"github.com/mesh-control/mesh/builder/archive"
	"github.com/mesh-control/mesh/builder/plan"
	"github.com/mesh-control/mesh/internal/git/upload"
	"github.com/mesh-control/mesh/internal/git/worktree"
	"github.com/mesh-control/mesh/internal/project/mountdata"
	"github.com/mesh-control/mesh/internal/subpath"
	"github.com/mesh-control/mesh/schema"
)

// recordReads returns a set that receives the name of each file that is opened from now on. That finds the files which a build
// needs although .dockerignore often lists them, such as Dockerfiles and included Compose files.
func (s *Snapshot) recordReads() map[string]bool {
	read := map[string]bool{}
	for name, file := range s.files {
		open := file.Open
		file.Open = func() (io.ReadCloser, error) {
			read[name] = true
			return open()
		}
		s.files[name] = file
	}
	return read
}

// omitDockerIgnored removes the files that .dockerignore excludes from a build context, and that nothing else uses. Tracked files
// stay while there is room, so that the snapshot of a clean checkout has the tree of its commit.
func (s *Snapshot) omitDockerIgnored(module plan.Module, used map[string]bool) {
	contexts, emptyDirs, known := s.findUses(module, used)
	if !known {
		return
	}
	unused := slices.DeleteFunc(s.namesIn("."), func(name string) bool {
		_, isUsed := mountdata.Outermost(name, func(dir string) bool { return used[dir] })
		return isUsed || !slices.ContainsFunc(contexts, func(dir string) bool { return subpath.WithinRelative(name, dir) })
	})
	for _, name := range unused {
		if !s.files[name].Tracked {
			delete(s.files, name)
		}
	}
	if s.size() > upload.MaxBytes {
		for _, name := range unused {
			delete(s.files, name)
		}
	}
	for _, dir := range emptyDirs { // a commit needs an excluded file to hold such a directory
		if i := slices.IndexFunc(unused, func(name string) bool { return subpath.WithinRelative(name, dir) }); i >= 0 && len(s.namesIn(dir)) == 0 {
			placeholder := worktree.Text("")
			placeholder.Tracked = s.tree.Files[unused[i]].Tracked
			s.files[unused[i]], s.notSource[unused[i]] = placeholder, true
		}
	}
}

// findUses adds the files and directories that a build reads to used. It returns the build contexts, and their directories that
// have only excluded files. known is false if the build may read anything, or will fail and then report why.
func (s *Snapshot) findUses(module plan.Module, used map[string]bool) (contexts, emptyDirs []string, known bool) {
	module, _, err := module.WithDeclarations()
	if err != nil {
		return nil, nil, false
	}
	steps, stepsErr := module.Steps()
	_, filesErr := module.InlineFiles()
	_, profilesErr := module.InlineProfiles()
	for _, step := range steps {
		switch step.Artifact.Kind {
		case schema.KindBundle:
			return nil, nil, false
		case schema.KindArchive:
			used[path.Clean(step.Path)] = true
		case schema.KindImage:
			image, err := module.Image(step)
			if err != nil {
				return nil, nil, false
			}
			contexts = append(contexts, step.Context)
			for _, entry := range image.Context {
				if name := path.Join(step.Context, entry.Name); entry.Kind == archive.Directory {
					emptyDirs = append(emptyDirs, name)
				} else {
					used[name] = true
				}
			}
		}
	}
	for name, file := range s.files {
		if file.Link {
			target, _ := file.Read(file.Size) // it has been read before
			used[path.Join(path.Dir(name), string(target))] = true
		}
	}
	return contexts, emptyDirs, stepsErr == nil && filesErr == nil && profilesErr == nil
}
