//go:build packages

package release

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"

	"github.com/mesh-control/mesh/internal/lab/labtest"
	"github.com/mesh-control/mesh/internal/test/testenv"
)

const (
	upgradeServers = "mesh-genesis upgrade-servers --dir /srv/mesh "
	versionsPage   = "operations/server-versions.md"
	clusterPage    = "guides/database-cluster.md"

	psql = `mesh exec postgres/server -- psql -XqAt -U postgres -v ON_ERROR_STOP=1 `
	// ICU 76 sorts some of these characters differently from ICU 72.
	createWords = `CREATE TABLE words AS SELECT chr(i) COLLATE "und-x-icu" AS word FROM generate_series(33, 13000) i; CREATE INDEX ON words (word)`
	checkWords  = `BEGIN; CREATE EXTENSION amcheck; SELECT bt_index_check('words_word_idx', true), md5(string_agg(word, '' ORDER BY word COLLATE "C")) FROM words; ROLLBACK`
)

var (
	serversLab labtest.Shared

	clustered = recordsApp{"shop", onGitHost, "postgresql", 8089}
	storeApps = []recordsApp{bank, {"wiki", onGitHost, "mysql", 8084}, {"kv", onGitHost, "redis", 8085}, clustered}
)

func serversMachine(t *testing.T, name string) machine {
	t.Helper()
	serversLab.Require(t, commandTimeout, func(ctx context.Context) error { return startLab(ctx, &serversLab, "servers", 3) })
	m, err := serversLab.Lab.Machine(name)
	must(t, err)
	return machine{m, t}
}

// Package convert of genesis kills the containers at every step. This test interrupts the command and one conversion.
func TestUpgradeServersOfThePreviousRelease(t *testing.T) {
	for _, step := range []struct {
		name string
		run  func(machine)
	}{
		{"Install", installPreviousServers}, {"Mesh", upgradeOnlyMesh}, {"All", upgradeAllServers}, {"Revert", revertPostgres},
		{"Interrupt", interruptPostgresUpgrade}, {"Cluster", upgradeCluster}, {"Afterwards", useUpgradedServers},
	} {
		passed := t.Run(step.name, func(t *testing.T) {
			m := serversMachine(t, "m1")
			defer m.logStateIfFailed()
			step.run(m)
		})
		if !passed {
			return
		}
	}
}

func installPreviousServers(m machine) {
	t := m.t.(*testing.T)
	m.shell("rm /usr/local/bin/mesh /usr/local/bin/mesh-*")
	m.installVersion3()
	m.shareGoCache()
	m.shell(`mesh-genesis install --dir /srv/mesh --address "$1"`, m.Address)
	for _, app := range storeApps {
		app.launch(m, serversMachine(t, "git"), "n1")
		app.request(m, "first")
	}
	m.shell(psql+`-c "$1"`, createWords)
	for _, number := range []string{"2", "3"} {
		node := serversMachine(t, "m"+number)
		node.shell("rm /usr/local/bin/mesh-host")
		copyDirectory(t, m.Path("/usr/lib/mesh/mesh-host"), node.Path("/usr/local/bin"))
		node.shell(m.shell(`mesh node invite "n$1" 2>/dev/null`, number))
	}
	m.shell(`mkdir /srv/backups; mesh backup key >/srv/recovery.key; mesh backup target /srv/backups --key-file /srv/recovery.key
mesh backup schedule off; mesh deploy postgres-cluster --replicas 3 --yes; mesh move shop --provider postgres-cluster --yes`)
}

// keepingData writes a record to each application, and checks that a change preserves all records and the indexed words.
func (m machine) keepingData(change func()) {
	m.t.Helper()
	read := func(record string) string {
		m.awaitSuccess(psql + "-c 'SELECT 1'") // while the host reconnects, mesh exec prints a note
		text := m.shell(psql+`-c "$1"`, checkWords)
		for _, app := range storeApps {
			text += "\n" + app.request(m, record)
		}
		return text
	}
	before := read("more")
	change()
	if after := read(""); after != before {
		m.t.Errorf("data:\n%s\nwant:\n%s", after, before)
	}
}

func (m machine) wantVersions(versions map[string]string) {
	m.t.Helper()
	commands := map[string]string{
		"postgres": "psql -U postgres -Atc 'SHOW server_version'", "postgres-cluster": "psql -U postgres -Atc 'SHOW server_version'",
		"mesh-mysql": "mariadbd --version", "mesh-redis": "redis-server --version", "broker": "ls /usr/lib/rabbitmq/lib",
	}
	for module, want := range versions {
		if got := m.shell(`mesh exec "$1/server" --node n1 -- `+commands[module]+` | grep -oE '[0-9]+\.[0-9.]+'`, module); !strings.HasPrefix(got, want+".") {
			m.t.Errorf("version of %s = %q, want %s", module, got, want)
		}
	}
}

func upgradeOnlyMesh(m machine) {
	m.keepingData(func() {
		m.runDocumented(installPage, downloadCommand)
		m.mustFail("mesh-genesis upgrade --dir /srv/mesh --apply --all", "older than release 0.6")
		m.installVersion6(completePackages...)
		m.t.Log(m.shell("mesh assign host --node n2 --node n3; mesh-genesis upgrade --dir /srv/mesh --apply --all"))
		m.runDocumented(installPage, downloadCommand)
		out := m.shell("mesh-genesis upgrade --dir /srv/mesh --apply --all")
		// The registry's build only copies an image.
		if m.t.Log(out); strings.Count(out, "$ mesh build") > strings.Count(out, "$ mesh build registry") || !strings.Contains(out, "prebuilt") {
			m.t.Error("the upgrade has used the builder")
		}
	})
	m.wantVersions(map[string]string{"postgres": "15", "postgres-cluster": "15", "mesh-mysql": "10.11", "mesh-redis": "7.0", "broker": "3.10"})
	m.t.Log(m.shell("mesh doctor | grep -B1 'upgrade-servers.* postgres$'"))
}

func interruptPostgresUpgrade(m machine) {
	// killWhen kills the command as soon as a condition holds.
	killWhen := func(condition, then string) {
		m.t.Log(m.shell(`: >/srv/log; ` + upgradeServers + `postgres >/srv/log 2>&1 & trap 'cat /srv/log' EXIT
until ` + condition + `; do kill -0 $!; sleep 0.1; done; kill -KILL $!; ` + then))
		testenv.Eventually(m.t, 5*time.Minute, "the server and the controller respond", func() bool {
			return m.Command(m.t.Context(), "sh", "-c", "sleep 1; ! pgrep -x mesh && "+psql+"-c 'SELECT 1'").Run() == nil
		})
	}
	m.keepingData(func() { killWhen("grep -q 'mesh deploy' /srv/log", "") })
	m.keepingData(func() { // the parent of pg_upgrade is the container's first process
		killWhen("upgrade=$(pgrep -xo pg_upgrade)", "kill -KILL $(ps -o ppid= $upgrade)")
	})
	m.wantVersions(map[string]string{"postgres": "15"})
	m.keepingData(func() { killWhen("pgrep -x pg_upgrade", "") })
	m.wantVersions(map[string]string{"postgres": "17"})
	m.keepingData(func() { m.t.Log(m.shell(upgradeServers + "postgres")) })
}

func revertPostgres(m machine) {
	bank.request(m, "discarded")
	m.shell("mesh config set kv AFTER_UPGRADE=1 --deploy --yes")
	m.mustFail(upgradeServers+"postgres --revert", "--discard-writes")
	m.runDocumented(versionsPage, upgradeServers+"postgres --revert")
	m.wantVersions(map[string]string{"postgres": "15"})
	if page := bank.request(m, ""); strings.Contains(page, "discarded") || !strings.Contains(page, "first") {
		m.t.Errorf("records after the revert:\n%s\nwant those from before the upgrade", page)
	}
	m.shell("mesh config ls kv | grep AFTER_UPGRADE") // the controller has lost nothing
}

func upgradeAllServers(m machine) {
	m.shell("mesh stop builder --yes; mesh build kv --no-cache --timeout 5s || true")
	m.keepingData(func() { m.t.Log(m.shell(upgradeServers)) })
	m.wantVersions(map[string]string{"postgres": "17", "postgres-cluster": "15", "mesh-mysql": "11.8", "mesh-redis": "8.0", "broker": "4.0"})
	m.shell(`mesh builds --module kv | grep queued; mesh start builder --yes
while mesh builds --module kv | grep -E 'queued|running|building|started'; do sleep 1; done; mesh builds --module kv | sed -n 2p | grep -E 'built|unchanged'`)
	m.shell(psql + "-c 'CREATE EXTENSION vector'")
}

func useUpgradedServers(m machine) {
	m.keepingData(func() {
		const firstBuild = `$(mesh builds --module mesh-mysql | awk 'END { print $4 }')`
		m.shell("mesh assign mesh-mysql --node n1 --at " + firstBuild)
		m.mustFail("mesh deploy mesh-mysql --yes", "serve.lock")
		m.shell("mesh assign mesh-mysql --node n1 --latest; mesh deploy mesh-mysql --retry --yes")
		m.runDocumented(versionsPage, upgradeServers+"postgres --delete-old-data")
		m.mustFail(upgradeServers+"postgres --revert --discard-writes", "no data of version 15")
	})
	m.keepingData(func() { m.shell(`for app in wiki kv; do mesh backup run $app; mesh backup restore $app --yes; done`) })
	m.useSharedBackupTarget()
	m.t.Log(m.shell("mesh backup schedule '0 0 29 2 *'; " + upgradeServers + "mesh-redis --revert --discard-writes; mesh backup status | grep '^_mesh.*succeeded'"))
	m.wantVersions(map[string]string{"mesh-redis": "7.0"})
}

func upgradeCluster(m machine) {
	m.mustFail(upgradeServers+"postgres-cluster", "one version")
	m.shell("for node in n2 n3; do mesh assign host --node $node --latest; mesh push $node --yes; done")
	m.useSharedBackupTarget()
	defer m.shell("mesh backup target /srv/backups --key-file /srv/recovery.key")
	m.keepingData(func() {
		m.runDocumented(clusterPage, "mesh move shop --provider postgres@n1")
		m.shell("mv /srv/mesh/node/var/lib/mesh/postgres-cluster /srv/postgres-cluster-15")
		for _, name := range []string{"m2", "m3"} {
			serversMachine(m.t.(*testing.T), name).runDocumented(clusterPage, "mv /var/lib/mesh/postgres-cluster")
		}
		m.runDocumented(clusterPage, upgradeServers+"postgres-cluster")
	})
	m.wantVersions(map[string]string{"postgres-cluster": "17"})
}

// useSharedBackupTarget serves a new bucket until the step ends. Any member of the cluster may dump or load its databases.
func (m machine) useSharedBackupTarget() {
	t, bucket := m.t.(*testing.T), s3mem.New()
	must(t, bucket.CreateBucket("backups"))
	s3 := gofakes3.New(bucket).Server()
	for _, name := range []string{"m1", "m2", "m3"} {
		serversMachine(t, name).serve(s3Address, s3)
	}
	m.shell(`printf 'AWS_ACCESS_KEY_ID=access\nAWS_SECRET_ACCESS_KEY=secret\n' >/srv/s3.env
mesh backup target "$1" --key-file /srv/recovery.key --s3-credentials-file /srv/s3.env`, s3Target)
}
