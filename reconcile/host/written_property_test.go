package host_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/host"
	"github.com/mesh-control/mesh/schema"
)

var (
	ignoredDirectories = strings.Fields(`/tmp /run /var/tmp /var/lock /var/log /var/cache /var/cache/apt /var/lib/dpkg /var/lib/php /usr/lib
		/usr/local/bin /usr/share/doc /etc/ssl/certs /srv/cache /srv/page-cache /srv/tmp /srv/temp /srv/proxy_temp /srv/log /srv/logs /srv/sessions
		/srv/flask_session /srv/__pycache__ /srv/node_modules /srv/site-packages /srv/.next /srv/.nuxt /srv/.npm /srv/.aspnet /srv/.cache/pip
		/srv/.config/configstore /srv/storage/framework /srv/templates_c /data/sessions /data/logs /data/node_modules /kept/__pycache__ /kept/tmp`)
	ignoredEndings = strings.Fields(`.log .log.1 .log-2026.gz .pid .lock .sock .pyc .swp .tsbuildinfo -shm /.bash_history /.viminfo /nohup.out
		/error_log /core /celerybeat-schedule /.0a1b-audit.json`)
	dataDirectories = strings.Fields(`/data /uploads/logs /site /kept`)
)

// randomFiles returns new names, with each ignored pattern among them.
func randomFiles(random *rand.Rand) (data, others []string) {
	name := func(dir string) string {
		return fmt.Sprintf("%s/%s%x", dir, []string{"", ".", "a b", "é", "-"}[random.IntN(5)], random.Uint32())
	}
	for _, dir := range ignoredDirectories {
		others = append(others, name(dir))
	}
	anywhere := slices.Concat(ignoredDirectories, dataDirectories)
	for _, ending := range ignoredEndings {
		others = append(others, name(anywhere[random.IntN(len(anywhere))])+ending, name("/opt")+ending)
	}
	for _, dir := range dataDirectories {
		data = append(data, name(dir))
	}
	return append(data, name("/data/sessions")+".sqlite3"), others
}

// asWrites gives each file its name as its content.
func asWrites(names ...[]string) (writes []string) {
	for _, name := range slices.Concat(names...) {
		writes = append(writes, name+"="+name)
	}
	return writes
}

func TestLongNoReplacementLosesAFileOnEachEngine(t *testing.T) {
	onEachEngine(t, func(t *testing.T, n *node) {
		random := testenv.Rand(t)
		var current schema.Resource
		var version int
		var atStartup, data []string
		next := func() schema.Resource {
			version++
			v := fmt.Sprint("<", version, ">")
			n.useImageWith(strconv.Itoa(version), map[string]string{"site/code": v, "kept/code": v, "site/seed": v})
			first, second := randomFiles(random)
			atStartup = slices.Concat(first, second)
			current = n.startupWriter(v, append(asWrites(atStartup), "/site/code=+", "/kept/code=+"), "/kept")
			return current
		}
		crashAt := func(point host.Point) {
			n.crashHostDuringApply(point, n.nextDeclaration(next()))
			n.mustApply(current)
		}
		ways := map[string]func(){
			"a deploy, push or rollback": func() { n.mustApply(next()) },
			"a stop or removal": func() {
				n.mustApply()
				n.restartHost()
				n.mustApply(next())
			},
			"a failed start after a stop": func() {
				n.mustApply()
				n.apply(n.brokenWriter())
				n.mustApply(next())
			},
			"a failed update": func() {
				n.applyExpecting(host.OutcomeRolledBack, "exited with code 1", n.brokenWriter())
				n.mustApply(next())
			},
			"a crash of the host": func() {
				crashAt([]host.Point{host.PointCreated, host.PointSetAside, host.PointStarted}[random.IntN(3)])
			},
			"a crash during a start": func() {
				n.mustApply()
				crashAt(host.PointCreated)
			},
		}
		order := slices.Sorted(maps.Keys(ways))
		random.Shuffle(len(order), func(i, j int) { order[i], order[j] = order[j], order[i] })
		n.mustApply(next())
		n.execApp("m/web", "write", "/site/seed=edited")
		for _, way := range order {
			newData, others := randomFiles(random)
			assertEqual(t, "output of writing", n.execApp("m/web", append([]string{"write"}, asWrites(newData, others)...)...), "")
			data = append(data, newData...)
			others = append(others, atStartup...)
			ways[way]()

			unsaved := slices.DeleteFunc(others, func(name string) bool { return slices.Contains(n.savedCopies(name), name) })
			inPlace := slices.Concat(data, unsaved)
			assertEqual(t, "data and unsaved files after "+way, n.execApp("m/web", append([]string{"cat"}, inPlace...)...), strings.Join(inPlace, ""))
			assertEqual(t, "code after "+way, n.execApp("m/web", "cat", "/site/code", "/kept/code"), fmt.Sprintf("<%d>+<%[1]d>+", version))
			assertEqual(t, "edited file after "+way, n.execApp("m/web", "cat", "/site/seed"), "<1>edited")
			assertEqual(t, "number of mounts after "+way, len(n.inspectContainer("m/web").Mounts), 1)
		}
	})
}

func (n *node) brokenWriter() schema.Resource {
	broken := expectExit(n.writer("broken", "/kept"))
	broken.Command = []string{"exit", "1"}
	broken.Restart = "no"
	return broken
}
