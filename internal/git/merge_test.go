package git_test

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/git"
	"github.com/mesh-control/mesh/internal/test/testenv"
)

// mergedTree returns the tree of the branch pr after its merge into main, or "conflict".
func mergedTree(t *testing.T, client *git.Client, repo *testenv.Repo, remote testenv.Remote) string {
	t.Helper()
	proposed, err := client.Fetch(t.Context(), remote.URL, "pr", remote.Credential)
	if err != nil {
		t.Fatal(err)
	}
	defer proposed.Close()
	err = client.MergeInto(t.Context(), remote.URL, proposed, repo.Run("rev-parse", "main"), remote.Credential)
	if errors.As(err, new(*git.MergeError)) {
		return "conflict"
	}
	if err != nil {
		t.Fatalf("%s: %v", remote.Name, err)
	}
	if _, _, err := git.NewFiles(proposed.Objects, proposed.Tree).Stat("mesh.json"); err != nil {
		t.Errorf("%s: read the merged tree: %v", remote.Name, err)
	}
	return proposed.Tree.String()
}

func TestMergeIntoAgreesWithGit(t *testing.T) { compareSeededMerges(t, 16) }

func TestLongMergeIntoAgreesWithGit(t *testing.T) { compareSeededMerges(t, 200) }

func compareSeededMerges(t *testing.T, count int) {
	t.Parallel()
	repo := testenv.Git(t)
	var lines string
	for i := range 12 {
		lines += fmt.Sprintln("line", i)
	}
	repo.Write("mesh.json", lines)
	repo.Commit("Start")
	random := testenv.Rand(t)
	change := func() {
		module := fmt.Sprint("apps/app", random.IntN(4))
		value := fmt.Sprintln(random.Int())
		switch random.IntN(4) {
		case 0:
			repo.Write(fmt.Sprint(module, "/file", random.IntN(2)), value)
		case 1:
			repo.Remove(module)
		default:
			text, _ := os.ReadFile(filepath.Join(repo.Dir, "mesh.json"))
			lines := strings.SplitAfter(string(text), "\n")
			i := random.IntN(len(lines))
			lines[i] = []string{"", value, value + lines[i]}[random.IntN(3)]
			repo.Write("mesh.json", strings.Join(lines, ""))
		}
		repo.Commit("Change")
	}
	client := newClient(t, git.Config{})
	remotes := repo.Remotes()
	clean := 0
	for step := range count {
		repo.Run("config", "uploadpack.allowFilter", fmt.Sprint(random.IntN(2) == 0))
		repo.Run("checkout", "--quiet", "-B", "pr", "main")
		for range random.IntN(3) {
			change()
		}
		repo.Run("checkout", "--quiet", "main")
		for range random.IntN(3) {
			change()
		}
		want := "conflict"
		if out, err := exec.Command("git", "-C", repo.Bare, "merge-tree", "--write-tree", "main", "pr").Output(); err == nil {
			want = strings.TrimSpace(string(out))
			clean++
		}
		if got := mergedTree(t, client, repo, remotes[step%len(remotes)]); got != want {
			t.Fatalf("merge %d = %s, want %s\n%s", step, got, want, repo.Run("log", "--patch", "--left-right", "main...pr"))
		}
	}
	if clean == 0 {
		t.Error("every merge conflicts, want some that do not")
	}
}

// The fork point is near both tips, but the later merge of main into pr is not.
func TestMergeIntoFetchesHistoryUntilTheBaseIsCertain(t *testing.T) {
	t.Parallel()
	repo := testenv.Git(t)
	repo.Write("mesh.json", "first\n")
	fork := repo.Commit("Start")
	repo.Write("mesh.json", "second\n")
	repo.Commit("Edit")
	tree := repo.Run("rev-parse", "main^{tree}")
	repo.Run("branch", "pr", repo.Run("commit-tree", "-p", fork, "-p", "main", "-m", "Merge main", tree))
	tip := "main"
	for range 40 {
		tip = repo.Run("commit-tree", "-p", tip, "-m", "Wait", tree)
	}
	repo.Run("reset", "--hard", repo.Run("commit-tree", "-p", tip, "-p", fork, "-m", "Merge an old branch", tree))
	repo.Write("mesh.json", "third\n")
	repo.Commit("Edit again")
	client := newClient(t, git.Config{})
	remote := testenv.Remote{Name: "http", URL: repo.URL()}
	if got, want := mergedTree(t, client, repo, remote), repo.Run("rev-parse", "main^{tree}"); got != want {
		t.Errorf("merged tree = %s, want that of main, %s", got, want)
	}
	repo.Run("branch", "--force", "pr", repo.Run("commit-tree", "-m", "Unrelated", tree))
	if got := mergedTree(t, client, repo, remote); got != "conflict" {
		t.Errorf("merged tree of unrelated histories = %s, want a refusal", got)
	}
}
