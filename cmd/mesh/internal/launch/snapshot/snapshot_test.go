package snapshot

import (
	"archive/tar"
	"bytes"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/git/upload"
	"github.com/mesh-control/mesh/internal/git/worktree"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

const (
	plainModule   = `put module.json '{"name": "shop"}'; `
	composeModule = `put module.json '{"name": "shop", "compose": {"files": ["compose.yaml"]}}'; `
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// listAfter runs a script in dir, and lists the result. "put FILE TEXT" writes a file, and "commit" commits all files.
func listAfter(t *testing.T, dir, script string) *Snapshot {
	t.Helper()
	cmd := exec.Command("sh", "-ec", `put() { mkdir -p "$(dirname "$1")"; printf "$2" >"$1"; }
		commit() { git init -q; git add -A; git -c user.name=Author -c user.email=author@example.org commit -qm "${1:-first}"; }; `+script)
	cmd.Dir, cmd.Env = dir, append(os.Environ(), "GIT_CONFIG_GLOBAL=/dev/null")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	s, err := List(t.Context(), dir, filepath.Join(dir, "context.json"))
	check(t, err)
	return s
}

// unpack prepares a snapshot, and returns the files that the mesh accepts from it.
func unpack(t *testing.T, s *Snapshot) map[string]string {
	t.Helper()
	check(t, s.Prepare(t.Context()))
	files := map[string]string{}
	check(t, upload.Walk(bytes.NewReader(s.Archive), func(header *tar.Header, content io.Reader) error {
		text, err := io.ReadAll(content)
		files[header.Name] = string(text)
		return err
	}))
	return files
}

func wantNotes(t *testing.T, s *Snapshot, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(strings.Join(s.Notes, "\n"), part) {
			t.Errorf("notes = %q, want %q in them", s.Notes, part)
		}
	}
}

func TestSnapshotHasWhatGitWouldCommitAndNoSecrets(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ script, files, note string }{
		"without git": {
			plainModule + `put .gitignore '\357\273\277*.log\r\n/build/\r\n'; put docs/.gitignore '!kept.log'
			for f in docs/kept.log debug.log build/app main.go .env api/.env.production prod.env .env.example context.json \
				node_modules/a/index.js vendor/lib/.git/config .module.json.mesh-new; do put $f; done`,
			".env.example .gitignore docs/.gitignore docs/kept.log main.go module.json", "secrets: api/.env.production, prod.env;",
		},
		"tracked env file": {plainModule + `put .env.production; commit; put .env.local`, ".env.production module.json", "secrets: .env.local;"},
		"other module.json": {
			plainModule + `put plugin/module.json '{"name": "plugin"}'; put Blog/module.json '{"alias": "blog"}'`,
			"Blog/module.json module.json", "one module: plugin/module.json",
		},
		"links and pipes": {plainModule + `ln -s /nowhere result; mkfifo pipe`, "module.json result", ""},
		"CRLF script":     {plainModule + `put entry.sh '#!/bin/sh\r\n'`, "entry.sh module.json", `(CRLF) fail with "no such file or directory": entry.sh`},
		"dockerignore": {
			composeModule + `put compose.yaml 'include: [web.yaml]'; put web.yaml 'services: {web: {build: ., volumes: ["./conf:/c:ro", "./a.conf:/a.conf:ro"]}}'
			put Dockerfile 'FROM scratch\nCOPY . /'; put .dockerignore '*\n!main\n!log\nlog/*'
			for f in main conf/a a.conf target/big log/a log/b; do put $f text; done; truncate -s 600M target/big log/a`,
			".dockerignore Dockerfile a.conf compose.yaml conf/a log/a main module.json web.yaml", "",
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s, again := listAfter(t, t.TempDir(), c.script), listAfter(t, t.TempDir(), c.script)
			if files := strings.Join(slices.Sorted(maps.Keys(unpack(t, s))), " "); files != c.files {
				t.Errorf("files = %s, want %s", files, c.files)
			}
			if unpack(t, again); again.Digest() != s.Digest() {
				t.Error("two archives of the same files differ")
			}
			wantNotes(t, s, c.note)
		})
	}
}

func TestSnapshotPastALimitIsRefusedWithItsLargestPart(t *testing.T) {
	t.Parallel()
	large, many := listAfter(t, t.TempDir(), plainModule+`truncate -s 600M dump.sql`), listAfter(t, t.TempDir(), plainModule)
	for i := range upload.MaxEntries {
		many.files[fmt.Sprint("cache/", i)] = worktree.Text("")
	}
	for want, s := range map[string]*Snapshot{"512 MiB: dump.sql has 600MiB": large, "100000 files and directories: cache/ has 100000": many} {
		if err := s.Prepare(t.Context()); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("error = %v, want %q", err, want)
		}
	}
}

const mountedProject = composeModule + `put html/index.html; put data/.gitkeep; put things/list.json
	put compose.yaml 'services: {web: {image: "nginx:1", volumes: ["./html:/html", "./data:/data", "./things:/things"]}}'; `

func TestUntrackedFilesOfAWritableMountAreData(t *testing.T) {
	t.Parallel()
	s := listAfter(t, t.TempDir(), mountedProject+`put things/app.db; commit; put html/photo.jpg; put data/rows; put things/app.db 'SQLite format 3\0'`)
	files := unpack(t, s)
	for dir, want := range map[string]string{"html": `["photo.jpg"]`, "data": `["."]`, "things": `[]`} {
		if list := files[dir+"/.mesh-data.json"]; list != want {
			t.Errorf("data of %s = %s, want %s", dir, list, want)
		}
	}
	if wantNotes(t, s, "updated: data;", "updated: html/photo.jpg;", "updated: things/app.db"); s.Checkout.Dirty {
		t.Errorf("edits = %v, want none, because data is not source", s.Checkout.Edits)
	}
}

func TestMountsWithoutGitAreRecordedAndCanBeCorrected(t *testing.T) {
	t.Parallel()
	s := listAfter(t, t.TempDir(), mountedProject+`put data/rows; put html/uploads/photo.jpg`)
	module, _, err := s.expandModule(t.Context())
	check(t, err)
	text, err := s.RecordMounts(module.Module)
	check(t, err)
	want := map[string]schema.MountContent{"html": "source", "html/uploads": "data", "data": "data", "things": "data"}
	if !maps.Equal(module.Compose.Mounts, want) {
		t.Errorf("mounts = %v, want %v", module.Compose.Mounts, want)
	}
	s.Add(map[string][]byte{"module.json": bytes.Replace(text, []byte(`"things": "data"`), []byte(`"things": "source"`), 1)})
	unpack(t, s)
	wantNotes(t, s, "each deploy updates: html, things", "never updated: data, html/uploads;")
}

func TestCompareNamesTheWorkThatWouldBeDropped(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ deployed, later, by, want string }{
		"own edits":             {`commit; put page 1`, `rm page`, "caller", ""},
		"another's edits":       {`commit; put page 1`, `rm page`, "teammate", "edits that teammate deployed, in page"},
		"another's commit":      {`commit; put page 1; commit second`, `git reset -q --hard HEAD~`, "teammate", `"second", which teammate deployed`},
		"own directory":         {`put page 1`, `put page 2`, "caller", ""},
		"another's directory":   {`put page 1`, `put page 2`, "teammate", "in page"},
		"directory put in git":  {`put page 1`, `commit; put page 2; commit`, "teammate", ""},
		"copy of a checkout":    {`commit`, `rm -rf .git; put page 2`, "caller", `"first", which caller deployed`},
		"copy without a change": {`commit`, `rm -rf .git`, "teammate", ""},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			deployed := listAfter(t, dir, plainModule+c.deployed)
			unpack(t, deployed)
			s := listAfter(t, dir, c.later)
			unpack(t, s)
			loss, err := s.Compare(t.Context(), api.Snapshot{By: c.by, Digest: deployed.Digest(), Checkout: deployed.Checkout}, "caller")
			if check(t, err); !strings.Contains(loss.Work, c.want) || (c.want == "") != (loss.Work == "") {
				t.Errorf("loss = %q, want %q", loss.Work, c.want)
			}
		})
	}
}
