package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v4"

	"github.com/mesh-control/mesh/internal/test/testenv"
)

// shell runs a script as the operator, with the test binary as mesh.
func (o *operator) shell(dir, script string, env ...string) string {
	o.t.Helper()
	cmd := exec.CommandContext(o.t.Context(), "bash", "-eo", "pipefail", "-c", script)
	cmd.Dir = dir
	cmd.Env = slices.Concat(os.Environ(), []string{"MESH_CONTEXT=" + o.context}, env)
	out, err := cmd.CombinedOutput()
	o.t.Logf("$ %s\n%s", script, out)
	if err != nil {
		o.t.Fatal(err)
	}
	return string(out)
}

// workflowJob is a job of GitHub Actions or of GitLab.
type workflowJob struct {
	Env    map[string]string
	Steps  []struct{ Run string }
	Script []string
}

func TestLongPullRequestTutorialAndWorkflows(t *testing.T) {
	testenv.RequireSOPS(t)
	testenv.RequireGoProgram(t, "filippo.io/age/cmd/age-keygen", "v1.3.2")
	m := newGitMesh(t)
	m.writeApp("", "news", "", "") // the first tutorial's repository, with an image that needs no BuildKit
	m.repo.Write("Dockerfile", "")
	m.repo.Write("index.html", "first edition")
	m.repo.Commit("Add the news")
	m.mustRun("repo add "+m.repo.URL(), "node cordon b", "build --behind", "place news --replicas 3", "push --behind -y")
	home := t.TempDir()
	dir := filepath.Join(home, "news")
	user := []string{"HOME=" + home, "XDG_CONFIG_HOME=" + home, "TMPDIR=" + t.TempDir()}
	m.shell(home, "git config --global user.name Anna; git config --global user.email anna@example.org; git clone -q "+m.repo.Bare+" news", user...)
	wantReplicas := func(count int, key string) {
		t.Helper()
		var got []string
		for node := range m.hosts {
			if container := m.container(node, "news"); container.ID != "" {
				got = append(got, container.Env["API_KEY"])
			}
		}
		if want := slices.Repeat([]string{key}, count); !slices.Equal(got, want) {
			t.Fatalf("API_KEY of the replicas = %q, want %q", got, want)
		}
	}
	read := func(elements ...string) string {
		text, err := os.ReadFile(filepath.Join(elements...))
		m.must(err)
		return string(text)
	}

	blocks, err := testenv.CodeBlocks("../../docs/getting-started/pull-requests.md")
	m.must(err)
	m.shell(dir, strings.ReplaceAll(strings.Join(blocks, ""), "https://git.example.org/team/news.git", m.repo.URL()), user...)
	wantReplicas(2, "first-key")
	(&operator{t: t, context: filepath.Join(home, "plan.json")}).run("push", "n1", "-y").wantStderr("lacks permission")

	secrets := map[string]string{
		"MESH_PLAN_CONTEXT": read(home, "plan.json"), "MESH_PUSH_CONTEXT": read(home, "push.json"), "SOPS_AGE_KEY": read(home, "age.key"),
	}
	for _, forge := range []string{"github", "gitlab"} {
		var workflow struct {
			Jobs                struct{ Plan, Prepare, Push workflowJob }
			Plan, Prepare, Push workflowJob
		}
		m.must(yaml.Unmarshal([]byte(read("../../docs/workflows", forge+".yml")), &workflow))
		jobs := []workflowJob{workflow.Plan, workflow.Prepare, workflow.Push}
		if forge == "github" {
			jobs = []workflowJob{workflow.Jobs.Plan, workflow.Jobs.Prepare, workflow.Jobs.Push}
		}
		runner := t.TempDir()
		runJob := func(job workflowJob, env []string, available ...string) {
			for _, name := range available {
				if forge == "gitlab" || job.Env[name] == "${{ secrets."+name+" }}" {
					env = append(env, name+"="+secrets[name])
				}
			}
			for _, step := range job.Steps {
				job.Script = append(job.Script, step.Run)
			}
			(&operator{t: t}).shell(runner, strings.Join(job.Script, "\n"), slices.Concat(user, env)...)
		}
		ref := "refs/pull/" + forge + "/head"
		m.shell(dir, `SOPS_AGE_KEY_FILE=../age.key sops set news.env '["API_KEY"]' '"`+forge+`"'; git commit -qam Rotate; git push -q origin HEAD:`+ref, user...)
		runJob(jobs[0], []string{"GITHUB_REF=" + ref, "CI_MERGE_REQUEST_REF_PATH=" + ref, "GITHUB_STEP_SUMMARY=plan.md"}, "MESH_PLAN_CONTEXT")
		if plan := read(runner, "plan.md"); !strings.Contains(plan, "1 module to release on 2 nodes") {
			t.Errorf("%s: the plan lacks the release of news:\n%s", forge, plan)
		}
		m.shell(dir, "git push -q", user...)
		runJob(jobs[1], []string{"GITHUB_OUTPUT=plan.env"}, "MESH_PUSH_CONTEXT", "SOPS_AGE_KEY")
		runJob(jobs[2], strings.Fields(read(runner, "plan.env")), "MESH_PUSH_CONTEXT")
		wantReplicas(2, forge)
	}
}
