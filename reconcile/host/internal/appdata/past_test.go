package appdata

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/internal/protocol/filecopy"
	"github.com/mesh-control/mesh/internal/protocol/stream"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
)

// savePastPoint writes a restore point of the node's parts, and returns a grant for it.
func (n *node) savePastPoint() command.PastGrant {
	n.in.Point = "point"
	n.do(command.BackupSave)
	return command.PastGrant{Module: n.in.Module, Backup: "point", Point: "point"}
}

func (n *node) assertNoScratch() {
	n.Helper()
	if left, _ := filepath.Glob(n.runner.StateDir + "/*/" + scratchPrefix + "*"); len(left) > 0 {
		n.Errorf("scratch = %q, want none", left)
	}
}

// receivePast returns the names and contents of the files that a grant sends, or the error.
func (n *node) receivePast(grant command.PastGrant) string {
	var sent bytes.Buffer
	if err := n.runner.SendPastFiles(n.Context(), grant, stream.Stdio{Stdout: &sent, Stderr: io.Discard}); err != nil {
		return err.Error()
	}
	root, err := os.OpenRoot(n.TempDir())
	n.must(err)
	defer root.Close()
	_, err = filecopy.Receive(&sent, filecopy.Destination{
		Root: root, Path: ".", Directory: true, Owner: files.KeepOwner, CheckRoom: func(int64) error { return nil },
	})
	n.must(err)
	var found []string
	n.must(fs.WalkDir(root.FS(), ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.Type().IsRegular() {
			return err
		}
		content, err := root.ReadFile(name)
		found = append(found, name+"="+string(content))
		return err
	}))
	return strings.Join(found, " ")
}

func TestSendPastFiles(t *testing.T) {
	t.Parallel()
	testenv.RequireInstalled(t, "restic")
	n := newNode(t, "",
		command.BackupPart{Kind: api.PartVolume, Name: "files"}, command.BackupPart{Kind: api.PartVolume, Name: "photos"},
		command.BackupPart{Kind: api.PartPath, Name: "/srv/key", Path: "/srv/key"})
	n.write("/volumes/files/dir/a*[1],b", "old")
	n.write("/volumes/files/dir/c", "other")
	n.write("/volumes/photos/cat", "cat")
	n.write("/srv/key", "key")
	n.must(os.Symlink("dir", n.Path("/volumes/files/link")))
	n.must(os.Symlink(n.Path("/srv/key"), n.Path("/volumes/files/outside")))
	grant := n.savePastPoint()
	n.write("/volumes/files/dir/a*[1],b", "new")
	volume, photos, key := n.in.Parts[0], n.in.Parts[1], n.in.Parts[2]
	huge, databasesOnly := volume, volume
	huge.Bytes = 1 << 60
	databasesOnly.DatabasesOnly = true
	in := func(part command.BackupPart, within string) []command.PastFiles {
		return []command.PastFiles{{Part: part, Path: filepath.Join("/data", within), Within: within}}
	}
	for name, test := range map[string]struct {
		files []command.PastFiles
		want  string
	}{
		"a file needs no room for its volume": {in(huge, "dir/a*[1],b"), "a*[1],b=old"},
		"a directory":                         {in(huge, "dir"), "a*[1],b=old c=other"},
		"a volume without room":               {in(huge, "."), "has no room"},
		"through a link":                      {in(volume, "link/c"), "c=other"},
		"a link to the node's files":          {in(volume, "outside"), "path escapes"},
		"a missing file":                      {in(volume, "dir/d"), "has no /data/dir/d"},
		"a directory that lacks files":        {in(databasesOnly, "dir"), "has only the databases"},
		"a mounted file":                      {in(key, "."), "data=key"},
		"a nested volume": {
			append(in(volume, "dir"), command.PastFiles{Part: photos, Path: "/data/dir/photos", Within: "."}), "c=other photos/cat=cat",
		},
	} {
		t.Run(name, func(t *testing.T) {
			grant.Files = test.files
			if got := n.receivePast(grant); !strings.Contains(got, test.want) {
				t.Errorf("copy = %q, want %q", got, test.want)
			}
			n.assertNoScratch()
		})
	}
}

// scratchServer gives the loader of a scratch database a password, which the test's server asks for.
type scratchServer struct {
	*node
	isDown *bool
}

func (s scratchServer) Exec(ctx context.Context, resource string, program []string, stdin io.Reader, stdout io.Writer) error {
	if *s.isDown {
		return command.Refuse(command.NotRunning, "the server is stopped")
	}
	password, _ := s.server.User.Password()
	for _, arg := range program {
		if user, found := strings.CutPrefix(arg, "--username=mesh_restored_"); found {
			s.sql("postgres", fmt.Sprintf("ALTER ROLE mesh_restored_%s PASSWORD '%s'", user, password))
		}
	}
	return s.node.Exec(ctx, resource, program, stdin, stdout)
}

func TestOpenPastDatabaseShowsEveryRowAndOutlastsAStoppedServer(t *testing.T) {
	t.Parallel()
	n := newImportNode(t, "bygone")
	defer n.drop()
	n.sql("bygone", `CREATE EXTENSION pgcrypto; SET ROLE bygone; CREATE SCHEMA bygone;
		CREATE TABLE orders AS SELECT 'old' AS item;
		ALTER TABLE orders ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY;
		CREATE POLICY own ON orders TO bygone USING (true);
		ALTER DATABASE bygone SET timezone = 'Asia/Tokyo'`)
	grant := n.savePastPoint()
	grant.Database = &command.DatabaseGrant{Operation: command.DatabaseConnect, Part: n.in.Parts[0]}
	n.sql("bygone", `DELETE FROM bygone.orders`)
	var isDown bool
	n.runner.Machine = scratchServer{n.node, &isDown}

	stdin, keepOpen := io.Pipe()
	output, stdout := io.Pipe()
	ended := make(chan error, 1)
	go func() {
		err := n.runner.OpenPastDatabase(t.Context(), grant, stream.Stdio{Stdin: stdin, Stdout: stdout, Stderr: io.Discard}, func(uint16) {})
		stdout.CloseWithError(err)
		ended <- err
	}()
	var login api.DatabaseLogin
	n.must(json.NewDecoder(output).Decode(&login))
	n.must(n.runner.removeUnusedScratch(t.Context())) // must spare this one
	address := url.URL{Scheme: "postgres", User: url.UserPassword(login.User, login.Password), Host: n.server.Host, Path: login.Database}
	conn, err := pgx.Connect(t.Context(), address.String())
	n.must(err)
	defer conn.Close(t.Context())
	var got string
	n.must(conn.QueryRow(t.Context(),
		`SELECT concat_ws(' ', item, length(gen_random_bytes(4)), current_setting('timezone'), pg_has_role('bygone', 'MEMBER')) FROM orders`).Scan(&got))
	if want := "old 4 Asia/Tokyo f"; got != want {
		t.Errorf("row, extension, setting and membership = %q, want %q", got, want)
	}

	isDown = true
	keepOpen.Close()
	n.must(<-ended)
	isDown = false
	count := `SELECT count(*) FROM pg_roles WHERE rolname = '` + login.User + `'`
	before := n.sql("postgres", count)
	n.must(n.runner.removeUnusedScratch(t.Context()))
	if after := n.sql("postgres", count); before != "1" || after != "0" {
		t.Errorf("copies = %s while the server is stopped and %s afterwards, want 1 and 0", before, after)
	}
	n.assertNoScratch()
}

func TestScratchDatabasesAreLimited(t *testing.T) {
	var set scratchSet
	for i := range maxScratchDatabases + 1 {
		if got, want := set.add(fmt.Sprint(i), scratchRecord{Database: &command.BackupPart{}}), i < maxScratchDatabases; got != want {
			t.Errorf("database %d fits = %t, want %t", i+1, got, want)
		}
	}
	if !set.add("files", scratchRecord{Directory: "/scratch"}) {
		t.Error("files do not fit, want only databases to be limited")
	}
}
