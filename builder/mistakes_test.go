package builder_test

import (
	"testing"

	"github.com/mesh-control/mesh/builder"
	"github.com/mesh-control/mesh/internal/carried"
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
