//go:build packages

package release

import (
	"bufio"
	"context"
	"net"
	"net/http"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"
	"golang.org/x/sys/unix"

	"github.com/mesh-control/mesh/internal/lab/labtest"
	"github.com/mesh-control/mesh/internal/test/testenv"
)

const (
	recoveryPage  = "operations/recovery.md"
	s3Address     = "127.0.0.1:9000"
	s3Target      = "http://" + s3Address + "/backups"
	joinedBucket  = "http://" + s3Address + "/joined"
	fromDirectory = "mesh-genesis restore --dir /srv/mesh --from /mnt/backups"
	fromS3        = "mesh-genesis restore --dir /srv/mesh --from https://"
	routePassword = "for-staff-only"

	hashCatalogueKey = "sha256sum /srv/mesh/node/var/lib/mesh/catalogue/key"
)

var (
	bank       = recordsApp{"bank", onGitHost, "postgresql", 8081}
	rolledBack = recordsApp{"orders", onGitHost, "postgresql", 8082}
	notes      = recordsApp{"notes", hosted, "volume", 8083}
	private    = recordsApp{"kv", onGitHost, "redis", 8085} // its repository has a credential
	firstApps  = []recordsApp{bank, rolledBack, notes, {"wiki", onGitHost, "mysql", 8084}, private, {"site", snapshot, "", 8086}, routed}

	remote = recordsApp{"remote", onGitHost, "postgresql", 8087} // on n2, with its database on n1
	edge   = recordsApp{"edge", onGitHost, "", 8088}             // on n3, and updated after the backup
)

// recoveryLab is separate from the others, because its git host is turned off.
var recoveryLab labtest.Shared

// lostMesh is what remains of a mesh whose first machine was destroyed.
type lostMesh struct {
	saved        string // has the directory alone, with a target and the keys, and release
	s3           http.Handler
	alerts       *requestLog
	writers      []*steadyWriter
	pages        map[recordsApp]string // at the time of the backups
	catalogueKey string
	context      string // the operator's
	ended        time.Time
}

func TestRecoverLostFirstMachine(t *testing.T) {
	lost := installAndLoseMesh(t)
	t.Run("OnTheServer", func(t *testing.T) {
		m := lost.newMachine(t, "m4")
		m.shell("rm -r /srv/saved/backups")
		m.serve(s3Address, lost.s3)
		m.mustFail("mesh-genesis restore --dir /srv/mesh --from /srv --key-file /srv/saved/recovery.key", "nothing was changed")
		for _, interruptAt := range []string{" modules ", ": download "} {
			m.recoverMesh(fromS3, func(line string) bool {
				if !strings.Contains(line, interruptAt) {
					return false
				}
				must(t, m.Signal(t.Context(), "KILL", "mesh-genesis"))
				return true
			})
		}
		m.recoverMesh(fromS3, nil)
		lost.checkRecovered(m)

		m.recoverMesh(fromS3, nil)
		if page := notes.request(m, ""); !strings.Contains(page, "recovered") {
			t.Errorf("repeating the command has discarded a write:\n%s", page)
		}
		m.shell(`. /srv/mesh/addresses.sh; git clone -q "$repositories/notes.git" /srv/apps/notes`)
		notes.push(m, "2")
		t.Log(m.shell("mesh deploy notes --yes; mesh backup run notes"))
		recordsApp{"later", snapshot, "", 8089}.launch(m, m, "n1") // on the git server's new address
	})
	t.Run("KilledAtEachStep", func(t *testing.T) {
		m := lost.newMachine(t, "m5")
		lost.recoverFromDirectory(m)
		lost.checkReports(m)
		lost.checkRecovered(m)
	})
	t.Run("SurvivingNode", func(t *testing.T) {
		m := lost.newMachine(t, "m6")
		n2 := recoveryMachine(t, "m2")
		n3 := recoveryMachine(t, "m3")
		m.shell("rm -r /srv/saved/backups")
		m.serve(s3Address, lost.s3)
		before := n3.containerIDs(edge.name)[edge.name]
		lost.recoverFromBucket(m, n2, n3)
		lost.checkReports(m)
		lost.checkRecovered(m, lost.writers...)
		m.checkProtected(staffOnly)
		lost.checkPage(n2, remote)
		lost.checkPage(n3, edge)
		if after := n3.containerIDs(edge.name)[edge.name]; after != before {
			t.Errorf("the container of edge = %s, want %s as before", after, before)
		}
		if status := m.shell("mesh status edge || true"); !strings.Contains(status, "it was changed on n3 after the backup") {
			t.Errorf("the status does not report the later build of edge:\n%s", status)
		}
		t.Log(m.shell("mesh push n3 --yes || true")) // it holds edge back
		lost.checkPage(n3, edge)

		// The catalogue and the builder refuse to fetch a repository whose credential they cannot decrypt.
		git := recoveryMachine(t, "git")
		must(t, git.Start(t.Context()))
		m.shell(`git clone -q "http://$1/kv.git" /srv/apps/kv`, git.Address)
		private.push(m, "2")
		m.shell("mesh deploy kv --yes")
		if page := private.request(m, ""); !strings.HasPrefix(page, "version 2") {
			t.Errorf("the page after a deploy from the git host:\n%s\nwant version 2", page)
		}
		lost.checkOldServer(recoveryMachine(t, "m1"))
	})
}

func recoveryMachine(t *testing.T, name string) machine {
	t.Helper()
	recoveryLab.Require(t, commandTimeout, func(ctx context.Context) error { return startLab(ctx, &recoveryLab, "recover", 8) })
	m, err := recoveryLab.Lab.Machine(name)
	must(t, err)
	return machine{m, t}
}

// installAndLoseMesh installs one mesh for all the variants. It is backed up to both targets, and again after two nodes have joined.
func installAndLoseMesh(t *testing.T) lostMesh {
	m, git := recoveryMachine(t, "m1"), recoveryMachine(t, "git")
	defer m.logStateIfFailed()
	bucket := s3mem.New()
	must(t, bucket.CreateBucket("backups"))
	must(t, bucket.CreateBucket("joined"))
	lost := lostMesh{saved: t.TempDir(), s3: gofakes3.New(bucket).Server(), alerts: &requestLog{}, pages: map[recordsApp]string{}}
	installPackages(t, "m1", "m4") // now, because the git machine serves the release too
	m.shareGoCache()
	m.runDocumented(installPage, installCommand)
	m.shell("mesh domain default example.test; mesh assign ingress --node n1 --set pass-controller=true; mesh deploy ingress --yes")
	for _, app := range firstApps {
		app.launch(m, git, "n1")
	}
	rolledBack.push(m, "2")
	m.shell("mesh deploy orders --yes; mesh rollback orders --yes")
	bank.push(m, "undeployed")
	for _, app := range firstApps {
		lost.pages[app] = app.request(m, "saved")
	}
	m.shell(`echo token | mesh repo credential "http://$1/kv.git" --token-file -`, git.Address)
	lost.catalogueKey = m.shell(hashCatalogueKey)
	m.shell(`mesh webhook add "$1" --format slack`, recoveryMachine(t, "m7").receiveAlerts(lost.alerts))

	stopS3 := m.serve(s3Address, lost.s3)
	t.Log(m.shell(`mkdir -p /srv/saved/backups; cd /srv/saved; mesh backup key >recovery.key
printf 'AWS_ACCESS_KEY_ID=access\nAWS_SECRET_ACCESS_KEY=secret\n' >s3.env
mesh backup target "$1" --key-file recovery.key --s3-credentials-file s3.env; mesh backup schedule '0 0 29 2 *'; mesh backup run
mesh backup target /srv/saved/backups --key-file recovery.key; mesh backup run
mesh backup run _mesh # so that no backup of the new target's setting follows during the copy
du -sm backups`, s3Target))
	copyDirectory(t, m.Path("/srv/saved"), lost.saved+"/alone")

	n2, n3 := recoveryMachine(t, "m2"), recoveryMachine(t, "m3")
	n2.shell(m.shell("mesh node invite n2 2>/dev/null"))
	n3.shell(m.shell("mesh node invite n3 2>/dev/null"))
	remote.launch(m, git, "n2")
	edge.launch(m, git, "n3")
	staffOnly.launch(m, git, "n1")
	lost.pages[remote] = remote.request(n2, "saved")
	lost.context = m.shell("cat /srv/mesh/operator.json")
	t.Log(m.shell("mesh backup run remote; mesh backup run _mesh"))

	copyDirectory(t, git.Path("/srv/www/release"), lost.saved+"/release")
	t.Run("Rehearsal", func(t *testing.T) {
		server := recoveryMachine(t, "m8")
		defer func() { must(t, server.Kill()) }()
		copyDirectory(t, m.Path("/srv/saved"), server.Path("/srv/saved"))
		lost.rehearse(machine{m.Machine, t}, server)
	})

	t.Log(m.shell(`cd /srv/saved; mesh backup target "$1" --key-file recovery.key --s3-credentials-file s3.env; mesh backup run`,
		joinedBucket))
	lost.writers = []*steadyWriter{m.writeSteadily(routed), m.writeSteadily(notes)}
	for _, w := range lost.writers {
		w.backUp(m)
	}
	m.shell(`echo "$1" | mesh route protect staff --user team --deploy -y`, routePassword)
	protected := time.Now()
	testenv.Eventually(t, 2*time.Minute, "a backup of the protection", func() bool { return m.newestMeshBackup("").After(protected) })
	stopS3() // so that no backup has the next change
	edge.push(m, "2")
	m.shell("mesh deploy edge --yes")
	lost.pages[edge] = edge.request(n3, "")

	must(t, m.CutPower(t.Context()))
	lost.ended = time.Now()
	for _, w := range lost.writers {
		w.stop()
	}
	must(t, git.Kill())
	return lost
}

// installPackages replaces the lab's programs on several machines at once.
func installPackages(t *testing.T, names ...string) {
	download, err := testenv.CodeBlockFrom("../../docs/"+installPage, downloadCommand)
	must(t, err)
	results := make(chan error, len(names))
	for _, name := range names {
		cmd := recoveryMachine(t, name).Command(t.Context(), "sh", "-ec", "rm /usr/local/bin/mesh /usr/local/bin/mesh-*; RELEASE="+releaseURL+"\n"+download)
		go func() { results <- run(cmd) }()
	}
	for range names {
		must(t, <-results)
	}
}

func copyDirectory(t *testing.T, from, to string) {
	t.Helper()
	must(t, run(exec.CommandContext(t.Context(), "cp", "-a", from, to)))
}

// newMachine returns a machine that has only the keys, a target and perhaps the packages. It is turned off after the test.
func (l lostMesh) newMachine(t *testing.T, name string) machine {
	m := recoveryMachine(t, name)
	copyDirectory(t, l.saved+"/alone", m.Path("/srv/saved"))
	t.Cleanup(func() {
		m.logStateIfFailed()
		must(t, m.Kill())
	})
	return m
}

func (m machine) logStateIfFailed() {
	if m.t.Failed() {
		const script = `for command in status doctor "node show n1" "logs controller --tail 30"; do mesh --timeout 20s $command; done`
		out, _ := m.Command(context.Background(), "sh", "-c", script).CombinedOutput()
		m.t.Logf("%s", out)
	}
}

// serve serves a handler in the machine's network namespace.
func (m machine) serve(address string, handler http.Handler) (stop func()) {
	namespace, err := os.Open(m.Path("/proc/1/ns/net"))
	must(m.t, err)
	defer namespace.Close()
	var listener net.Listener
	done := make(chan struct{})
	go func() {
		defer close(done)
		runtime.LockOSThread() // never unlocked, so no other goroutine runs in that namespace
		if err = unix.Setns(int(namespace.Fd()), unix.CLONE_NEWNET); err == nil {
			listener, err = net.Listen("tcp", address)
		}
	}()
	<-done
	must(m.t, err)
	server := &http.Server{Handler: handler}
	go server.Serve(listener)
	stop = func() { server.Close() }
	m.t.Cleanup(stop)
	return stop
}

// recoverMesh runs the documented command, which must succeed. If kill returns true for a line of its output, it has killed it.
func (m machine) recoverMesh(prefix string, kill func(line string) bool) {
	m.t.Helper()
	block, err := testenv.CodeBlockFrom("../../docs/"+recoveryPage, prefix)
	must(m.t, err)
	block = strings.NewReplacer("/mnt/backups", "/srv/saved/backups", "https://s3.example.com/backups", s3Target, "10.0.0.7", m.Address).Replace(block)
	m.followScript("cd /srv/saved; "+block, kill)
}

// followScript runs a recovery, as [machine.recoverMesh] does.
func (m machine) followScript(script string, kill func(line string) bool) {
	m.t.Helper()
	ctx, cancel := context.WithTimeout(m.t.Context(), commandTimeout)
	defer cancel()
	cmd := m.Command(ctx, "sh", "-ec", "exec 2>&1; "+script)
	out, err := cmd.StdoutPipe()
	must(m.t, err)
	must(m.t, cmd.Start())
	for lines := bufio.NewScanner(out); lines.Scan(); {
		m.t.Log(lines.Text())
		if strings.Contains(lines.Text(), "modules built") {
			m.t.Error("the installer has built modules")
		}
		if kill != nil && kill(lines.Text()) {
			_ = cmd.Wait()
			return
		}
	}
	must(m.t, cmd.Wait())
}

// checkPage checks an application's version, key and records, which include the runs of its release job, and that it can write.
func (l lostMesh) checkPage(m machine, app recordsApp) {
	m.t.Helper()
	if got := app.request(m, ""); got != l.pages[app] {
		m.t.Errorf("the page of %s:\n%s\nwant:\n%s", app.name, got, l.pages[app])
	}
	app.request(m, "recovered")
}

func (l lostMesh) checkRecovered(m machine, writers ...*steadyWriter) {
	m.t.Helper()
	for _, app := range firstApps {
		if !slices.ContainsFunc(writers, func(w *steadyWriter) bool { return w.app == app }) {
			l.checkPage(m, app)
		}
	}
	for _, w := range writers {
		w.checkRecovered(m)
	}
	if got := m.shell(hashCatalogueKey); got != l.catalogueKey {
		m.t.Errorf("the key of the git credentials has the digest %s, want %s", got, l.catalogueKey)
	}
	if status := m.shell("mesh backup status"); !strings.Contains(status, "\nnext: ") {
		m.t.Errorf("no backup is scheduled:\n%s", status)
	}
}
