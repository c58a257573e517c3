package worktree

import (
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// shell runs a script in dir. "save FILE TEXT" commits a file.
func shell(t *testing.T, dir, script string) string {
	t.Helper()
	cmd := exec.Command("sh", "-ec", `save() { echo "$2" >"$1"; git add -A; git commit -qm "$1 $2"; }; `+script)
	cmd.Dir, cmd.Env = dir, append(os.Environ(), "GIT_CONFIG_GLOBAL=/dev/null", "GIT_AUTHOR_NAME=Author", "GIT_COMMITTER_NAME=Author", "EMAIL=author@example.org")
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", script, err, out)
	}
	return string(out)
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func TestListMatchesGitAdd(t *testing.T) {
	t.Parallel()
	const project = `git init -q; mkdir app; cd app; printf '#!/bin/sh\ntrue\n' >run.sh; chmod +x run.sh; printf 'a\r\n' >dos.txt
		printf '\0\r\n' >image.bin; ln -s /etc/hosts link; mkdir lib; echo a >lib/a; save text a; `
	for name, c := range map[string]struct{ script, edits string }{
		"clean":            {},
		"Windows checkout": {script: `git config core.autocrlf true; git config core.filemode false; git config core.symlinks false; rm -r *; git checkout -q .; chmod -x run.sh`},
		"modes of a share": {script: `git config core.filemode false; chmod +x text`},
		"edits with CRLF": {
			`git config core.autocrlf input; for f in text dos.txt new image.bin; do printf 'b\r\n' >>$f; done; printf 'a\rb\r\n' >mac`,
			"dos.txt image.bin mac new text",
		},
		"CRLF without a setting": {`printf 'a\r\n' >text`, "text"},
		"attributes": {
			`printf '* text=auto\n*.bat eol=crlf\n*.raw binary\n' >../.gitattributes; for f in a.bat a.raw a; do printf 'b\r\n' >$f; done`, "a a.bat a.raw",
		},
		"ignore rules": {
			`printf '*.log\ntext\nout/\n' >../.gitignore; echo '!a.log' >lib/.gitignore; mkdir out; touch a.log lib/a.log out/a; mkfifo pipe`,
			"lib/.gitignore lib/a.log",
		},
		"changed types":   {`rm -r text lib; mkdir text; touch text/a lib; chmod +x dos.txt`, "dos.txt lib lib/a text text/a"},
		"sparse checkout": {script: `git update-index --skip-worktree lib/a; rm -r lib`},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir := filepath.Join(t.TempDir(), "app")
			shell(t, filepath.Dir(dir), project+c.script)
			want := shell(t, dir, `export GIT_INDEX_FILE=$PWD/../.git/copy; cp -p ../.git/index "$GIT_INDEX_FILE"; git add -A 2>/dev/null; git ls-files -s`)
			for _, reader := range []repository{gitProgram{dir}, openWithLibrary(dir)} {
				tree, got := must(list(t.Context(), dir, reader, true)), ""
				for _, name := range slices.Sorted(maps.Keys(tree.Files)) {
					got += fmt.Sprintf("%o %s 0\t%s\n", uint32(tree.Files[name].mode()), must(tree.Files[name].hashLike("")), name)
				}
				if got != want {
					t.Errorf("%T: files:\n%swant:\n%s", reader, got, want)
				}
				checkout := must(tree.Describe(t.Context(), tree.Files))
				if edits := strings.Join(slices.Sorted(maps.Keys(checkout.Edits)), " "); edits != c.edits || checkout.Subject != "text a" {
					t.Errorf("%T: edits = %q of %q, want %q of the last commit", reader, edits, checkout.Subject, c.edits)
				}
				if !tree.HasCommit(t.Context(), checkout, false) || tree.HasCommit(t.Context(), Checkout{Head: strings.Repeat("1", 40)}, true) {
					t.Errorf("%T: HasCommit does not tell HEAD from an unknown commit", reader)
				}
			}
		})
	}
}

func TestListWithoutGitThroughALink(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	shell(t, dir, `mkdir -p app/node_modules; ln -s app link; cd app; echo '#!/bin/sh' >run; echo '*.log' >.gitignore; touch a.log node_modules/a; mkfifo pipe`)
	files := must(List(t.Context(), filepath.Join(dir, "link"))).Files
	if len(files) != 2 || !files["run"].Executable || files[".gitignore"].Executable {
		t.Errorf("files = %v, want .gitignore and the executable run", files)
	}
}

func TestCheckoutHasDeployedWork(t *testing.T) {
	t.Parallel()
	const (
		branch = `git checkout -qb topic; save x 1; save y 1`
		squash = `git checkout -q main; save other 1; git merge -q --squash topic; git commit -qm squashed; save x 2; `
		pull   = `git -C ../b pull -q origin main`
	)
	// The work is deployed from checkout a, where both scripts run. Checkout b was cloned before.
	for name, c := range map[string]struct {
		deployed, later, from string
		isOwn, want           bool
	}{
		"pulled":                    {`save x 1`, `save x 2; ` + pull, "b", false, true},
		"own stale checkout":        {`save x 1`, `cd ../b; git fetch -q; save y 1`, "b", true, false},
		"stale before a revert":     {`save page 2; ` + pull + `; save page 1`, ``, "b", true, false},
		"own reset":                 {`save x 1`, `git reset -q --hard HEAD~`, "a", true, false},
		"own amend":                 {`save x 1`, `echo 2 >x; git commit -qa --amend -m new; git commit -q --amend -m newer; save y 1`, "a", true, true},
		"amend of another's":        {`save x 1`, `echo 2 >x; git commit -qa --amend -m new`, "a", false, false},
		"own rebase with conflicts": {branch, `git checkout -q main; save x 0; git checkout -q topic; git rebase -q -X theirs main`, "a", true, true},
		"own other branch":          {branch, `git commit -q --amend -m new; git checkout -q main`, "a", true, false},
		"squash, branch unknown":    {branch, squash + pull, "b", false, true},
		"squash after more commits": {branch, `save y 2; ` + squash, "a", false, true},
		"rebase merge":              {branch, `git checkout -q main; save other 1; git cherry-pick ..topic`, "a", false, true},
		"half of a branch":          {branch, `git checkout -q main; save other 1; git cherry-pick topic`, "a", false, false},
		"shallow clone":             {`save x 1`, `save x 2; git clone -q --depth 1 "file://$PWD" ../c`, "c", true, false},
		"uncommitted edit":          {`echo 2 >page`, ``, "b", false, false},
		"uncommitted deletion":      {`rm page`, ``, "b", false, false},
		"uncommitted revert":        {`save page 2; echo 1 >page`, pull, "b", false, false},
		"edits committed since":     {`rm page; echo 1 >x`, `save y 1; save x 2; save page 3; ` + pull, "b", false, true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			shell(t, dir, `git init -qb main a; cd a; save page 1; git clone -q . ../b; `+c.deployed)
			tree := must(List(t.Context(), filepath.Join(dir, "a")))
			deployed := must(tree.Describe(t.Context(), tree.Files))
			shell(t, dir, "cd a; "+c.later)
			tree = must(List(t.Context(), filepath.Join(dir, c.from)))
			hasCommit, missing := tree.HasCommit(t.Context(), deployed, c.isOwn), must(tree.MissingEdits(t.Context(), deployed))
			if (hasCommit && len(missing) == 0) != c.want {
				t.Errorf("has the commit: %t, missing edits %q; want all of the work: %t", hasCommit, missing, c.want)
			}
		})
	}
}
