package modules_test

import (
	"context"
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/schema"
)

// login is a shared grant with its file name.
type login struct {
	schema.Grant
	file string
}

func newLogin(module, node string, serial int) login {
	return login{
		schema.Grant{
			Schema: schema.Version, Consumer: module, Node: node, Provision: "postgresql", Password: "secret",
			User: compose.AccountName(module, node, serial), Database: module, Owner: module, Create: schema.CreateFirst,
		},
		schema.GrantID{Consumer: module, Node: node, Serial: serial}.FileName(),
	}
}

func (p *provisioner) check(err error) {
	p.t.Helper()
	if err != nil {
		p.t.Fatal(err)
	}
}

// request writes a file and waits for its receipt, which must contain refusal, or no error if that is empty.
func (p *provisioner) request(file string, document any, refusal string) {
	p.t.Helper()
	text, err := json.Marshal(document)
	p.check(err)
	p.check(os.MkdirAll(schema.ReceiptsDirectory(p.grants), 0o700))
	p.writeGrantFile(file, text)
	var receipt schema.Receipt
	testenv.Eventually(p.t, testenv.Timeout, "a receipt for "+file, func() bool {
		content, _ := os.ReadFile(filepath.Join(schema.ReceiptsDirectory(p.grants), file))
		return json.Unmarshal(content, &receipt) == nil && receipt.Digest == schema.Digest(text)
	})
	if !strings.Contains(receipt.Error, refusal) || (refusal == "" && receipt.Error != "") {
		p.t.Fatalf("error for %s = %q, want %q", file, receipt.Error, refusal)
	}
}

// run executes statements on a new connection, without retrying.
func (p *provisioner) run(l login, statements ...string) error {
	conn, err := p.connect(l.User, l.Password, l.Database)
	if err != nil {
		return err
	}
	defer conn.Close(context.Background())
	for _, statement := range statements {
		if _, err := conn.Exec(p.t.Context(), statement); err != nil {
			return err
		}
	}
	return nil
}

func (p *provisioner) grantAndRun(l login, statements ...string) {
	p.t.Helper()
	p.request(l.file, l.Grant, "")
	p.check(p.run(l, statements...))
}

func (p *provisioner) revoke(l login) {
	p.t.Helper()
	p.check(os.Remove(filepath.Join(p.grants, l.file)))
	testenv.Eventually(p.t, testenv.Timeout, l.User+" is revoked", func() bool { return p.run(l) != nil })
}

func TestSharedLoginsAlterEachOthersTables(t *testing.T) {
	p := startProvisioner(t, "")
	first, second, worker := newLogin("my-web", "n1", 1), newLogin("my-web", "n2", 1), newLogin("worker", "n1", 1)
	worker.Owner, worker.Database = first.Owner, first.Database
	p.grantAndRun(first, "CREATE TABLE a (n serial)", "DISCARD ALL", "CREATE TABLE b ()", "RESET ROLE", "CREATE TABLE c ()")
	p.revoke(first)
	p.grantAndRun(second, "ALTER TABLE a ADD note text", "DROP TABLE b", "DROP TABLE c")
	p.grantAndRun(worker, "INSERT INTO a (note) VALUES ('x')")

	worker = newLogin("worker", "n1", 1) // the same role, now with its own database
	p.grantAndRun(worker)
	worker.Database = first.Database
	if err := p.run(worker); err == nil || !strings.Contains(err.Error(), "permission denied") {
		t.Errorf("connecting to another module's database: error = %v, want permission denied", err)
	}
}

func TestSharedLoginRotatesWithoutFailure(t *testing.T) {
	p := startProvisioner(t, "")
	old, next := newLogin("rotating", "n1", 1), newLogin("rotating", "n1", 2)
	p.grantAndRun(old, "CREATE TABLE a ()")
	p.grantAndRun(next, "TABLE a")
	conn, err := p.connect(old.User, old.Password, old.Database)
	p.check(err)
	defer conn.Close(context.Background())
	p.revoke(old)
	p.grantAndRun(newLogin("rotating", "n2", 1)) // the pass that revoked the login has now ended
	_, err = conn.Exec(t.Context(), "TABLE a")
	p.check(err)
	p.revoke(next)
	testenv.Eventually(t, testenv.Timeout, "the removed replica is disconnected", func() bool { return conn.Ping(t.Context()) != nil })
}

func TestSharedGrantNeverReplacesData(t *testing.T) {
	p := startProvisioner(t, "")
	perNode := newGrant("legacy_n1", "x")
	perNode.Consumer = "legacy"
	p.writeGrant(perNode)
	p.waitUntilUserCanRunSQL("legacy_n1", "x", "CREATE TABLE a ()")
	p.removeGrant("legacy")

	l := newLogin("legacy", "n2", 1)
	p.request(l.file, l.Grant, "has data in legacy_n1")
	l.Database, l.Create = "legacy_n1", schema.CreateNever
	p.grantAndRun(l, "ALTER TABLE a ADD n int")

	perNode.Node, perNode.User, perNode.Database = "n3", "legacy_n3", "legacy_n3" // from a controller that was rolled back
	p.writeGrant(perNode)
	testenv.Eventually(t, testenv.Timeout, "the per-node grant is refused", func() bool {
		return strings.Contains(p.log.String(), "uses database legacy_n1, not legacy_n3")
	})

	l = newLogin("lost", "n1", 1)
	l.Create = schema.CreateNever
	p.request(l.file, l.Grant, "does not exist on this server")
	l.Create = schema.CreateAlways
	p.grantAndRun(l)
	for _, l.Database = range []string{"legacy_n1", strings.TrimPrefix(p.server.Path, "/")} {
		p.request(l.file, l.Grant, "does not belong to module lost")
	}
}

func TestSharedDatabaseIsDroppedOnlyWhenUnused(t *testing.T) {
	p := startProvisioner(t, "")
	l := newLogin("preview", "n1", 1)
	expires := time.Now().Add(time.Hour).Unix()
	drop := func(owner, refusal string) {
		t.Helper()
		expires++
		p.request("preview.drop", schema.DropRequest{Owner: owner, Database: "preview", Expires: expires}, refusal)
		p.check(os.Remove(filepath.Join(p.grants, "preview.drop")))
	}
	p.grantAndRun(l, "CREATE TABLE a ()")
	drop("preview", "still has a grant")
	p.writeGrantFile("expired.drop", []byte(`{"owner": "preview", "database": "preview", "expires": 1}`))
	p.revoke(l)
	drop("other", "does not belong")
	p.grantAndRun(l, "TABLE a")
	p.revoke(l)
	drop("preview", "")
	drop("preview", "")
	p.grantAndRun(l, "CREATE TABLE a ()")

	var superuser login
	superuser.User, superuser.Database = p.server.User.Username(), "postgres"
	superuser.Password, _ = p.server.User.Password()
	p.check(p.run(superuser, "CREATE DATABASE mesh_reverted_run_preview OWNER preview"))
	p.revoke(l)
	drop("preview", "")
	p.check(p.run(superuser, "DROP DATABASE mesh_reverted_run_preview"))
	drop("preview", "")
	p.check(p.run(superuser, "CREATE ROLE preview", "DROP ROLE preview"))
}

func TestSharedGrantDoesNotRecreateLostDatabase(t *testing.T) {
	p := startProvisioner(t, "")
	l := newLogin("erased", "n1", 1)
	p.grantAndRun(l)
	var superuser login
	superuser.User, superuser.Database = p.server.User.Username(), "postgres"
	superuser.Password, _ = p.server.User.Password()
	p.check(p.run(superuser, "DROP DATABASE erased WITH (FORCE)"))
	for _, node := range []string{"n1", "n2"} { // each causes a pass, which handles l first
		p.grantAndRun(newLogin("unaffected", node, 1))
	}
	p.request(l.file, l.Grant, "has disappeared")

	l = newLogin("erased", "n1", 2)
	l.Create = schema.CreateAlways
	p.grantAndRun(l)
}
