package builder_test

import (
	"testing"

	"github.com/mesh-control/mesh/builder"
	"github.com/mesh-control/mesh/internal/install/carried"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/schema"
)

func TestBuildFailsOnlyForMistakesThatCannotWork(t *testing.T) {
	t.Parallel()
	r, repo := newImageRig(t), testenv.Git(t)
	commit := func(fields string) schema.Job {
		repo.Write("module.json", `{"name": "m", "artifacts": {"i": {"kind": "upstream", "reference": "`+carried.BusyboxReference+`"}},
"resources": [{"id": "c", "type": "container", "artifact": "i",
`+fields+`}]}`)
		repo.Commit("change the container")
		return schema.Job{Repository: repo.URL()}
	}
	failed := r.mustFail(commit(`"stop-signal": "SIGTERMM"`), schema.OutcomeFailed, builder.ReasonInvalidModule)
	assertContains(t, "message", failed.Error.Message, "module.json:3:16: resources[0].stop-signal: ")
	assertContains(t, "log", r.mustBuild(commit(`"shm-size": 256`)).Log, "warning: module.json:3:13: resources[0].shm-size: ")
}

func TestBuildArgsGetTheCommit(t *testing.T) {
	t.Parallel()
	r := newImageRig(t)
	result := r.mustBuild(newImageBuildJob(t, `"args": {"COMMIT": "${module.commit}", "NODE": "${node.name}"}`,
		"FROM scratch\nARG COMMIT NODE\nLABEL version=$COMMIT/$NODE\n"))
	if got, want := r.pullImage(result).config.Config.Labels["version"], result.Commit+"/${node.name}"; got != want {
		t.Errorf("label = %q, want %q", got, want)
	}
	assertContains(t, "log", result.Log, "artifacts.i.args.NODE: ${node.name} is not available during a build")
}
