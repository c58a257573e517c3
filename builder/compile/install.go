package compile

import (
	"path"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/builder/archive"
	"github.com/mesh-control/mesh/internal/project/buildrules"
)

// Install describes the first steps of a job, which read only a few files. BuildKit reuses their result until one of those changes.
type Install struct {
	Steps  int      // how many
	Inputs []string // files and directories of [Job.Source]
}

// The stages of [Job.Dockerfile] before and after the source is copied.
const (
	installStage   = "install"
	buildStage     = "build"
	buildStageLine = "FROM " + installStage + " AS " + buildStage
)

// runBeforeSource declares that the steps so far read only some paths in dir. It does nothing if those cannot be copied by themselves.
func (j *Job) runBeforeSource(tree sourceFiles, dir string, paths []string) {
	install := Install{Steps: len(j.Steps)}
	for _, name := range paths {
		install.Inputs = append(install.Inputs, path.Join(dir, name))
	}
	for _, e := range tree {
		if e.Kind == archive.Link && install.reads(e.Name) {
			return
		}
	}
	if buildrules.CanCopyByName(install.Inputs) {
		j.Install = install
	}
}

func (i Install) reads(name string) bool {
	return slices.ContainsFunc(pathAndAncestors(name), func(at string) bool { return slices.Contains(i.Inputs, at) })
}

func (j *Job) onlyInstalls() bool { return j.Install.Steps == len(j.Steps) }

// LastStage returns the stage of [Job.Dockerfile] in which the last step runs, and the context that it needs.
func (j *Job) LastStage() (name string, context []archive.Entry) {
	if !j.onlyInstalls() {
		return buildStage, j.Source
	}
	return installStage, slices.DeleteFunc(slices.Clone(j.Source), func(e archive.Entry) bool { return !j.Install.reads(e.Name) })
}

// FinishStage is like [Job.Finish] for the files that [Job.LastStage] has in [Job.Collect].
func (j *Job) FinishStage(collected []archive.Entry) (Product, error) {
	if j.onlyInstalls() && j.Collect == SandboxPlace().Src {
		collected = newSourceFiles(slices.Concat(collected, j.Source)).entries()
	}
	return j.Finish(collected)
}

// PrecedesSource reports whether a line of a [Job.Dockerfile], counted from 1, runs before the source is copied.
func PrecedesSource(dockerfile []byte, line int) bool {
	return line > 0 && line <= slices.Index(strings.Split(string(dockerfile), "\n"), buildStageLine)
}
