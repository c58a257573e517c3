package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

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

func TestLongPullRequestTutorialAndWorkflows(t *testing.T) {
	testenv.RequireSOPS(t)
	testenv.RequireGoProgram(t, "filippo.io/age/cmd/age-keygen", "v1.4.0")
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

	for _, forge := range []string{"github", "gitlab"} {
		jobs, err := readWorkflow(forge)
		m.must(err)
		runner := t.TempDir()
		runJob := func(job workflowJob, secrets map[string]string, env ...string) {
			out, err := job.run(t.Context(), runner, secrets, slices.Concat(user, env)...)
			t.Log(out)
			m.must(err)
		}
		ref := "refs/pull/" + forge + "/head"
		m.shell(dir, `SOPS_AGE_KEY_FILE=../age.key sops set news.env '["API_KEY"]' '"`+forge+`"'; git commit -qam Rotate; git push -q origin HEAD:`+ref, user...)
		runJob(jobs.Plan, map[string]string{"MESH_PLAN_CONTEXT": read(home, "plan.json")},
			"GITHUB_REF="+ref, "CI_MERGE_REQUEST_REF_PATH="+ref, "GITHUB_STEP_SUMMARY=plan.md")
		if plan := read(runner, "plan.md"); !strings.Contains(plan, "1 module to release on 2 nodes") {
			t.Errorf("%s: the plan lacks the release of news:\n%s", forge, plan)
		}
		commit := strings.TrimSpace(m.shell(dir, "git push -q; git rev-parse HEAD", user...))
		runJob(jobs.Deploy, map[string]string{"MESH_PUSH_CONTEXT": read(home, "push.json"), "SOPS_AGE_KEY": read(home, "age.key")},
			"GITHUB_SHA="+commit, "CI_COMMIT_SHA="+commit)
		wantReplicas(2, forge)
	}
}
