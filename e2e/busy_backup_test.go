package e2e

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
)

// banksCompose takes the images' repository and further mounts, which provide this machine's database programs.
const banksCompose = `services:
  web:
    image: %[1]s:web
    command: sh -c "httpd -f -p 8000 -h /"
    stop_signal: SIGKILL
    ports: ["8000:8000"]
    volumes: ["data:/data"]
  banks:
    image: %[1]s:worker
    command: sh /banks.sh serve
    tmpfs: ["/tmp:mode=1777"]
    healthcheck: {test: [CMD, sh, /banks.sh, ready], interval: 1s, start_period: 2m}
    volumes: ["data:/data", "./banks.sh:/banks.sh:ro", "./passwd:/etc/passwd:ro"%[2]s]
volumes:
  data:
`

// launchBanks launches a Compose project with its own PostgreSQL and MariaDB, and SQLite in both journal modes.
func launchBanks(l testMesh) *checkout {
	image := newMovingTags(l)
	image.moveTo(l.t, 0)
	var mounts, grants string
	for _, dir := range []string{"/usr", "/bin", "/lib", "/lib64"} {
		if source, err := filepath.EvalSymlinks(dir); err == nil {
			mounts, grants = mounts+fmt.Sprintf(`, "%s:%s:ro"`, source, dir), grants+" --grant read:"+source
		}
	}
	script, err := os.ReadFile("../reconcile/host/testdata/banks.sh")
	mustSucceed(l.t, err)
	c := &checkout{t: l.t, operator: "operator", dir: l.t.TempDir(), context: filepath.Join(shared.dir, "operator.json")}
	for file, text := range map[string]string{
		"compose.yaml": fmt.Sprintf(banksCompose, image, mounts), "banks.sh": string(script), "passwd": "root:x:0:0::/:\nnobody:x:65534:65534::/:\n",
	} {
		mustSucceed(l.t, os.WriteFile(filepath.Join(c.dir, file), []byte(text), 0o644))
	}
	l.t.Cleanup(func() { c.run("mesh rm banks --delete-data --no-backup --confirm banks") })
	c.run("mesh launch --name banks -y%s", grants)
	return c
}

func TestLongBusyComposeDatabasesRestoreIntact(t *testing.T) {
	l := meshWithIngress(t)
	c := launchBanks(l)
	c.run("mesh backup key --replace >%s/key; mesh backup target %s --key-file %[1]s/key", t.TempDir(), t.TempDir())
	c.run("mesh backup schedule --keep-last 30")
	t.Cleanup(func() { c.run("mesh backup schedule --keep-last 3; mesh backup target --remove -y") })
	banks := func(args ...string) string {
		out, err := l.tryRun("mesh", append([]string{"exec", "banks/banks", "--", "sh", "/banks.sh"}, args...)...)
		if err != nil {
			t.Errorf("%s: %v", args, err)
		}
		return strings.Join(strings.Fields(out), " ")
	}
	banks("create")

	var load sync.WaitGroup
	loading, cancel := context.WithCancel(t.Context())
	stopLoad := sync.OnceFunc(func() { cancel(); banks("stop"); load.Wait() })
	defer stopLoad()
	for _, bank := range []string{"wal", "journal", "postgres", "mariadb"} {
		load.Go(func() { banks("write", bank) })
	}
	load.Go(func() {
		for loading.Err() == nil {
			if _, err := l.tryRun("curl", "--fail", "--fail-early", "--rate", "20/s", fmt.Sprintf("https://banks.localhost:%d/image?[1-20]", httpsPort)); err != nil {
				t.Errorf("request during the backups: %v", err)
				return
			}
		}
	})
	backups := make([]api.BackupRun, 20)
	for i := range backups {
		var out struct{ Runs []api.BackupRun }
		l.runMeshJSON(&out, "backup", "run", "banks")
		backups[i] = out.Runs[0]
	}
	stopLoad()

	for _, backup := range backups {
		c.run("mesh backup restore banks %s --no-backup -y", backup.ID)
		if got, want := banks("check"), "ok ok ok OK OK"+strings.Repeat(" 10000 0", 4); got != want {
			t.Errorf("checks, accounts and imbalances of backup %s = %q, want %q", backup.ID, got, want)
		}
	}
}
