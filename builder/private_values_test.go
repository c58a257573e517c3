package builder_test

import (
	"strings"
	"testing"

	"github.com/mesh-control/mesh/builder"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/schema"
)

func TestImageMustNotContainPrivateVariables(t *testing.T) {
	t.Parallel()
	const token, run = "canary&private-token", "RUN --mount=type=secret,id=TOKEN,env=TOKEN "
	r, repo := newImageRig(t), testenv.Git(t)
	repo.Write("compose.yaml", "services: {i: {build: .}}")
	for _, kind := range []string{`"artifacts": {"i": {"kind": "image", "dockerfile": "Dockerfile"}}`, `"compose": {"files": ["compose.yaml"]}`} {
		job := func(steps string, plain bool) schema.Job {
			repo.Write("module.json", `{"name": "m", "build-variables": ["TOKEN"], `+kind+`}`)
			repo.Write("Dockerfile", fromBusybox+steps)
			repo.Commit("other steps")
			return r.withSealedAccess(schema.Job{Repository: repo.URL(), NoCache: true}, schema.BuildAccess{
				Variables: map[string]schema.BuildVariable{"TOKEN": {ID: "1", Value: token, Plain: plain}},
			})
		}
		r.mustBuild(job(run+"echo $TOKEN >/key", true))
		built := r.mustBuild(job("ARG TOKEN\n"+run+"echo got $TOKEN; echo ${#TOKEN} >/length", false))
		assertContains(t, "log", built.Log, "got [redacted]")
		if image := r.pullImage(built); strings.Contains(image.all.String()+built.Log, token) {
			t.Errorf("%s: the image, its history or the log contains the value", kind)
		}
		for steps, place := range map[string]string{
			run + "echo $TOKEN >/key\nRUN rm /key": "/key",
			run + "ln -s $TOKEN /link":             "a path in the image",
			"LABEL key=" + token:                   "the image's configuration or history",
		} {
			failed := r.mustFail(job(steps, false), schema.OutcomeFailed, builder.ReasonImage)
			assertContains(t, "message", failed.Error.Message, place+" contains the value of the private variable TOKEN")
			if strings.Contains(failed.Log+failed.Error.Message, token) {
				t.Errorf("%s: the log or the message contains the value after %s", kind, steps)
			}
		}
	}
}
