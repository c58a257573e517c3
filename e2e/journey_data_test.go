package e2e

import (
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
)

// dataSteps put the application's data at risk, and then follow Mesh's output. Most stop the module twice, which is too slow for
// make test-all.
var dataSteps = []journeyStep{
	{"undo an import", (*journey).undoImport},
	{"undo a restore", (*journey).undoRestore},
	{"undo a copy", (*journey).undoCopy},
	{"undo a deletion", (*journey).undoDeletion},
	{"write outside the volumes", (*journey).writeOutsideVolumes},
}

var printedUndo = regexp.MustCompile(`(?m)^to undo: (.+)$`)

// makeMistake runs a command as the owner, and returns a function that runs the printed command to undo it.
func (j *journey) makeMistake(format string, args ...any) (undo func()) {
	j.t.Helper()
	out, err := j.owner.try(fmt.Sprintf(format, args...))
	mustSucceed(j.t, err)
	printed := printedUndo.FindAllStringSubmatch(out, -1)
	if len(printed) != 1 {
		j.t.Fatalf("the output has %d commands that undo it, want 1", len(printed))
	}
	return func() { j.owner.run("%s -y", printed[0][1]) }
}

func (j *journey) undoImport(*checkout) {
	dump, exported := filepath.Join(j.t.TempDir(), "dump"), len(j.model.writes)
	j.owner.run("mesh database export %s >%s", j.module, dump)
	j.check()
	undo := j.makeMistake("mesh database import %s %s -y", j.module, dump)
	j.owner.run(`mesh database shell %s -- -Atc 'SELECT count(*) FROM writes' | grep -x %d`, j.module, exported)
	undo()
}

func (j *journey) undoRestore(*checkout) {
	j.owner.run("mesh backup key --replace >%s/key; mesh backup target %s --key-file %[1]s/key", j.t.TempDir(), j.t.TempDir())
	defer j.owner.run("mesh backup target --remove -y")
	j.owner.run("mesh backup schedule off") // the restore takes the newest backup, which must be the one that the model knows
	j.owner.run("mesh backup run %s; mesh backup trial %[1]s", j.module)
	saved := slices.Clone(j.model.writes)
	j.check()
	all := j.model.writes
	undo := j.makeMistake("mesh backup restore %s -y", j.module)
	j.model.writes = saved
	j.check()
	undo()
	j.model.writes = all
}

func (j *journey) undoCopy(*checkout) {
	undo := j.makeMistake("mesh cp compose.yaml %s:/files/writes --overwrite -y", j.module)
	j.owner.run("mesh cp %s:/files/writes %s/copy; cmp compose.yaml %[2]s/copy", j.module, j.t.TempDir())
	undo()
}

func (j *journey) undoDeletion(c *checkout) {
	j.deployConfig(c)
	undo := j.makeMistake("mesh rm %s --delete-data --confirm %[1]s", j.module)
	j.model.stopped = true
	j.check()
	undo()
	j.model.stopped = false
	// The point has only the deployed version's name for the volume, which an earlier release may not use.
	clear(j.model.releases)
	j.model.volumes = []string{j.model.deployed.volume}
}

func (j *journey) writeOutsideVolumes(c *checkout) {
	dir := fmt.Sprint("/notes", j.nextNumber())
	j.owner.run("mesh exec %s/worker -- sh -c 'mkdir %s; echo kept >%[2]s/note'", j.module, dir)
	j.commit(c)
	j.moveTag(c)
	j.model.unkeptFiles = true
	j.deploy(c, "--update-images")
	j.model.unkeptFiles = false
	j.owner.run("mesh exec %s/worker -- cat %s/note | grep -x kept", j.module, dir)
	c.run("mesh volume discard %s/worker %s -y", j.module, dir)
	j.deployConfig(c)
}
