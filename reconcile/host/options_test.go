package host_test

import (
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/client"

	"github.com/mesh-control/mesh/reconcile/host"
	"github.com/mesh-control/mesh/schema"
)

func TestContainerOptionsTakeEffectOnEachEngine(t *testing.T) {
	onEachEngine(t, func(t *testing.T, n *node) {
		n.useImage(jsonObject{})
		n.mustApply(n.appContainer("m/m", "run"), schema.Resource{
			ID: "m/c", Type: schema.TypeContainer, Image: n.image, Entrypoint: []string{""}, Command: []string{"/app", "run"},
			Init: true, WorkingDir: "/state", Hostname: "box", Networks: []string{"inner"}, Aliases: []string{"Other_name"},
			ExtraHosts: []string{"fixed:192.0.2.1", "node:host-gateway"}, Tmpfs: []string{"/scratch:size=1m", "/bare"}, ShmSize: 2 << 20,
			Ulimits:          map[string]schema.Ulimit{"nofile": {Soft: 512, Hard: 600}, "nproc": {Soft: 4000, Hard: 4000}},
			Sysctls:          map[string]string{"net.core.somaxconn": "77"},
			DropCapabilities: []string{"ALL"}, Groups: []string{"4242"}, SecurityOptions: []string{"no-new-privileges:true"}, StdinOpen: true, TTY: true,
			Mounts: []schema.Mount{{Source: "/var/lib/mesh/m/new", Target: "/created", Create: true}, {Volume: "v", Target: "/fixed", ReadOnly: true}},
		})
		seen := n.execApp("m/c", "cat", "seed", "/proc/sys/kernel/hostname", "/proc/sys/net/core/somaxconn",
			"/etc/hosts", "/proc/mounts", "/proc/1/limits", "/proc/1/status")
		for option, pattern := range map[string]string{
			"working-dir": `^seeded$`, "hostname": `^box$`, "sysctls": `^77$`, "extra-hosts": `^192.0.2.1\s+fixed$`, "host-gateway": `^[\d.]+\s+node$`,
			"tmpfs options": `/scratch tmpfs .*size=1024k`, "tmpfs": `/bare tmpfs`, "shm-size": `/dev/shm .*size=2048k`, "ulimits": `open files\s+512\s+600`,
			"drop-capabilities": `^CapBnd:\s+0+$`, "groups": `^Groups:.*4242`, "security-options": `^NoNewPrivs:\s+1`,
			"create": ` /created `, "read-only volume": ` /fixed \S+ ro,`,
		} {
			if !regexp.MustCompile("(?m)" + pattern).MatchString(seen) {
				t.Errorf("%s: nothing matches %s", option, pattern)
			}
		}
		if t.Failed() {
			t.Log(seen)
		}
		orphan := n.execApp("m/c", "orphan")
		eventually(t, "init reaps the orphan", func() bool { return strings.Contains(n.execApp("m/c", "cat", "/proc/"+orphan+"/comm"), "no such file") })

		found, err := n.engineClient().ContainerInspect(t.Context(), n.inspectContainer("m/c").ID, client.ContainerInspectOptions{})
		check(t, err)
		c := found.Container
		aliases := c.NetworkSettings.Networks["mesh."+n.name+".inner"].Aliases
		assertEqual(t, "has its alias", slices.Contains(aliases, "Other_name"), true)
		assertEqual(t, "has the name of the container m", slices.Contains(aliases, "m"), false)
		assertEqual(t, "stdin-open and tty", c.Config.OpenStdin && c.Config.Tty, true)
		var lines []string
		check(t, n.engine.Logs(t.Context(), c.ID, time.Time{}, 0, func(_ time.Time, line string) { lines = append(lines, line) }))
		assertEqual(t, "log with a terminal", lines, []string{"started [run]"})
		assertEqual(t, "tail with a terminal", n.engine.Tail(t.Context(), c.ID, 5), "started [run]")
	})
}

func TestImageHealthcheckGatesOnlyNewContainersOnEachEngine(t *testing.T) {
	onEachEngine(t, func(t *testing.T, n *node) {
		n.useImage(jsonObject{"Healthcheck": jsonObject{"Test": []string{"CMD", "/app", "env", "V", "v1"}, "Interval": time.Hour, "Retries": 1}})
		c := n.appContainer("m/c", "run")
		c.Env, c.Health = map[string]string{"V": "v1"}, &schema.Health{Window: 1}
		n.mustApply(c)
		c.Env["V"] = "v2"
		n.applyExpecting(host.OutcomeRolledBack, "not healthy within 1s", c)
		c.Health = &schema.Health{Disable: true}
		n.mustApply(c)
		assertEqual(t, "phase with the check disabled", n.resourceStatus("m/c").Phase, host.PhaseRunning)

		// An unchanged container that fails its health check is reported as failing, but does not block the
		// update of its module.
		c.Health = &schema.Health{Window: 1}
		check(t, n.engine.Stop(t.Context(), n.inspectContainer("m/c").ID))
		n.mustApply(c, schema.Resource{ID: "m/f", Type: schema.TypeFile, Path: "/etc/mesh/m/f", Content: new("new")})
		assertEqual(t, "phase with the check enabled", n.resourceStatus("m/c").Phase, host.PhaseFailing)
	})
}

func TestModuleAliasYieldsToAHostname(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	web, db := n.appContainer("m/web", "run"), n.appContainer("m/db", "run")
	web.Hostname, db.Networks = "m", []string{"inner"}
	n.mustApply(web, db)
	found, err := n.engineClient().ContainerInspect(t.Context(), n.inspectContainer("m/db").ID, client.ContainerInspectOptions{})
	check(t, err)
	aliases := found.Container.NetworkSettings.Networks["mesh."+n.name+".inner"].Aliases
	assertEqual(t, "db has the hostname of web", slices.Contains(aliases, "m"), false)
}

func TestLongImageHealthcheckRollsBackAMountedArchive(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	n.useImage(jsonObject{"Healthcheck": jsonObject{"Test": []string{"CMD", "/app", "test", "/www/index.html"}}})
	good := n.archiveResource("m/files", "/srv/www", map[string]string{"index.html": "v1"})
	web := n.appContainer("m/web", "run")
	web.After, web.Mounts = []string{good.ID}, []schema.Mount{{Source: "/srv/www", Target: "/www"}}
	n.mustApply(good, web)
	web.Health = &schema.Health{Window: 1}
	n.applyExpecting(host.OutcomeRolledBack, "m/web: not healthy", n.archiveResource(good.ID, good.Path, map[string]string{"other.html": "v2"}), web)
	assertEqual(t, "page", n.readFile("/srv/www/index.html"), "v1")
}
