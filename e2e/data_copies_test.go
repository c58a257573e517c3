package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// dataProject is a directory with a module whose volume is at /data.
type dataProject struct {
	*checkout
	databaseUser
}

// launchWithVolume launches a module that runs as user 1234. The cleanup deletes it.
func (l testMesh) launchWithVolume(name, flags string) dataProject {
	c := &checkout{t: l.t, operator: "operator", dir: l.t.TempDir(), context: filepath.Join(shared.dir, "operator.json")}
	module := fmt.Sprintf(`{"name": %q, "artifacts": {"shell": {"kind": "upstream", "reference": "local.mesh/busybox:1"}},
  "resources": [{"id": "app", "type": "container", "artifact": "shell", "command": ["sleep", "3600"], "stop-signal": "SIGKILL", "user": "1234:1234",
    "mounts": [{"volume": "files", "target": "/data"}]}]}`, name)
	mustSucceed(l.t, os.WriteFile(filepath.Join(c.dir, "module.json"), []byte(module), 0o644))
	c.deleteAtCleanup(name)
	c.run("mesh launch -y %s", flags)
	return dataProject{c, databaseUser{l, name}}
}

func (c *checkout) deleteAtCleanup(module string) {
	c.t.Cleanup(func() { c.run("mesh rm %s --delete-data --no-backup --confirm %[1]s", module) })
}

func (c *checkout) useTemporaryTarget() (target string) {
	target = c.t.TempDir()
	c.run("mesh backup key --replace >%s/key; mesh backup target %s --key-file %[1]s/key; mesh backup schedule off", c.t.TempDir(), target)
	c.t.Cleanup(func() { c.run("mesh backup target --remove -y") })
	return target
}

// wantOutput runs a command, compares its exit code, and returns the last group of the pattern in its output.
func (c *checkout) wantOutput(line string, code int, pattern string) string {
	c.t.Helper()
	cmd := c.command(line)
	out, _ := cmd.CombinedOutput()
	c.t.Logf("%s", out)
	match := regexp.MustCompile(pattern).FindStringSubmatch(string(out))
	if got := cmd.ProcessState.ExitCode(); got != code || match == nil {
		c.t.Fatalf("%s exited with %d, want %d and output that matches %s", line, got, code, pattern)
	}
	return match[len(match)-1]
}

func TestLongCopyFilesInAndOut(t *testing.T) {
	l := sharedMesh(t)
	p := l.launchWithVolume("album", "")
	p.run("mkdir -p in/sub; echo first >in/a; chmod 600 in/a; head -c 30M /dev/urandom >in/sub/large; ln -s a in/link")
	p.wantOutput("mesh cp in album:/data/photos", 0, "files: 3, replaced: 0")
	p.run("mesh cp album:/data/photos out; diff -r --no-dereference in out")
	p.run("mesh exec album -- sh -ec 'echo edited >>/data/photos/a; echo new >/data/photos/sub/new'")
	p.wantOutput("mesh cp album:/data/photos out", 1, "--overwrite")
	p.run("mesh cp album:/bin/busybox .; test -x busybox")
	p.wantOutput("mesh cp album:/data/missing .", 1, "album has no /data/missing")
	p.wantOutput("mesh cp in album:/srv", 2, "copy to /data")

	p.wantOutput("mesh cp in album:/data/photos", 1, "already has a")
	undo := p.wantOutput("mesh cp in album:/data/photos --overwrite", 0, "to undo: (.*)")
	const read = "mesh exec album -- cat /data/photos/a"
	p.wantOutput(read, 0, "^first\n$")
	p.run("mesh exec album -- sh -c 'echo later >/data/photos/sub/new'")
	p.run("%s -y", undo)
	p.wantOutput(read, 0, "edited")
	p.wantOutput("mesh exec album -- cat /data/photos/sub/new", 0, "later")
	p.wantOutput("mesh cp in/a album:/data/photos --overwrite --no-backup", 0, `replaced: 1\)\n$`)

	outside := t.TempDir()
	p.run("mesh exec album -- busybox ln -s %s /data/photos/away", outside)
	p.wantOutput("mesh cp in album:/data/photos/away", 1, "nothing was copied")
	p.wantOutput("ls -A "+outside, 0, "^$")

	p.run("sqlite3 app.db 'CREATE TABLE t (a)'; mesh cp app.db album:/data/photos/")
	p.wantOutput("mesh cp app.db album:/data/photos/ --overwrite --no-backup", 1, "mesh stop")
	p.run("mesh stop album -y; sqlite3 app.db 'INSERT INTO t VALUES (1)'; mesh cp app.db album:/data/photos/ --overwrite")
	p.run("mesh cp album:/data/photos/app.db copy.db; cmp app.db copy.db; mesh start album -y; mesh exec album -- sh -c 'test -w /data/photos/app.db'")

	p.run("mkdir killed; touch killed/a; truncate -s 2G killed/b")
	upload := p.command("exec mesh cp killed album:/data/killed")
	mustSucceed(t, upload.Start())
	const list = "mesh exec album -- busybox find /data/killed -type f"
	l.waitFor("the first file has arrived", func() bool { out, _ := p.try(list); return strings.Contains(out, "killed/a") })
	upload.Process.Kill()
	upload.Wait()
	p.wantOutput(list, 0, "^/data/killed/a\n$")
}

func TestLongCopyReachesAKeptFile(t *testing.T) {
	p := sharedMesh(t).launchWithVolume("tally", "")
	p.run("sed -i s/1234/0/g module.json; mesh deploy tally -y; mesh exec tally -- sh -c 'echo first >/usr/state'")
	p.run("mesh volume add tally /usr/state -y; mesh deploy tally -y; mesh exec tally -- sh -c 'echo second >/usr/state'")
	p.wantOutput("mesh cp tally:/usr/state .; cat state", 0, "second")
	const upload = "echo third >state; mesh cp state tally:/usr/state --overwrite --no-backup"
	p.wantOutput(upload, 1, "mesh stop tally")
	p.run("mesh stop tally -y; %s; mesh start tally -y", upload)
	p.wantOutput("mesh exec tally -- cat /usr/state", 0, "third")

	p.run("mesh volume add tally /usr/uploads -y; mesh deploy tally -y")
	p.run("touch -d 2020-01-01 state; mesh cp state tally:/usr/uploads/")
	p.wantOutput("mesh exec tally -- cat /usr/uploads/state", 0, "third")
	p.run("mesh config set tally ROUND=2 --deploy -y")
	p.wantOutput("mesh exec tally -- cat /usr/uploads/state", 0, "third")
}

func TestLongTrialRestoreAndCopyToAnotherModule(t *testing.T) {
	l := sharedMesh(t)
	const databases = "--with postgresql,mysql,redis"
	p, staging := l.launchWithVolume("invoices", databases), l.launchWithVolume("invoices-staging", databases)
	target := p.useTemporaryTarget()
	psql := func(of dataProject, script string) string {
		return l.mustRun("psql", "-qAt", of.variable("DATABASE_URL"), "-c", script)
	}
	p.store("saved")
	psql(p, "CREATE TABLE t AS SELECT 1 AS n")
	p.run("sqlite3 app.db 'CREATE TABLE t (a); INSERT INTO t VALUES (1)'; mesh cp app.db invoices:/data; mesh backup run invoices")
	p.store("later")
	p.wantOutput("mesh backup trial invoices", 0, "can be restored")
	p.wantOutput("mesh backup status", 0, `invoices .* \d{4}-\d\d-\d\d succeeded`)

	staging.store("staged")
	undo := p.wantOutput("mesh backup restore invoices-staging --from-module invoices -y", 0, "to undo: (.*)")
	staging.wantValue("saved")
	psql(staging, "INSERT INTO t SELECT * FROM t")
	p.run("mesh cp invoices-staging:/data/app.db staged.db; cmp app.db staged.db; %s -y", undo)
	staging.wantValue("staged")
	p.wantValue("later")

	// Each server accepts a row that it would refuse to load.
	psql(p, `CREATE FUNCTION ok(int) RETURNS bool RETURN true; ALTER TABLE t ADD CHECK (ok(n)); CREATE OR REPLACE FUNCTION ok(int) RETURNS bool RETURN false`)
	p.mysql("CREATE TABLE c (n int CHECK (n > 0)); SET check_constraint_checks = 0; INSERT INTO c VALUES (0)")
	p.run("head -c 5000 app.db >torn.db; mesh cp torn.db invoices:/data; mesh backup run invoices")
	failure := p.wantOutput("mesh backup trial invoices", 1, "trial of invoices failed.*")
	for _, cause := range []string{"violates check constraint", "CONSTRAINT `c.n` failed", "torn.db: it is damaged"} {
		if !strings.Contains(failure, cause) {
			t.Errorf("failure = %s, want it to include %s", failure, cause)
		}
	}
	p.wantOutput("mesh doctor || true", 0, "trial restore of backup .* of invoices failed")
	p.wantOutput("mesh events --type backup.failed", 0, "trial")
	if left := psql(p, "SELECT datname FROM pg_database WHERE datname LIKE '%trial%'"); left != "" {
		t.Errorf("the trial has left the database %s", left)
	}
	p.wantOutput("find "+nodePath("/var/lib/mesh")+" -ignore_readdir_race -maxdepth 5 -name '*trial_*'", 0, "^$")
	p.wantOutput(fmt.Sprintf("mv %s %[1]s.away; trap 'mv %[1]s.away %[1]s' EXIT; mesh backup trial invoices", target), 4, "skipped")
}

func TestLongDataFollowsARenamedDirectory(t *testing.T) {
	p := sharedMesh(t).launchWithVolume("memos", "")
	p.wantOutput("mesh launch -y", 0, "warning: the data of memos has no backup")
	p.useTemporaryTarget()
	p.wantOutput("mesh launch -y 2>&1 | grep -c 'has no backup'", 1, "^0")
	p.run("echo kept >memo; mesh cp memo memos:/data; sed -i s/memos/jottings/ module.json")
	p.deleteAtCleanup("jottings")
	steps := p.wantOutput("mesh launch -y", 5, "to copy its files and databases[^:]*: ([^;\n]*)")
	for step := range strings.SplitSeq(steps, " && ") {
		p.run("%s -y", step)
	}
	p.wantOutput("mesh exec jottings -- cat /data/memo", 0, "kept")
}
