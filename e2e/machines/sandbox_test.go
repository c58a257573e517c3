//go:build machines

package machines

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

const template = `"resources": [{"id": "runner", "type": "vm", "artifact": "os", "emulate": true, "memory": 536870912,
	"cloud-init": "user-data.yaml", "sandbox": {"warm": %d}}]`

// meshWithTemplate deploys the template ci/runner, with one warm sandbox.
func meshWithTemplate(t testing.TB) mesh {
	m := meshWithQEMU(t)
	m.commitVM("ci", fmt.Sprintf(template, 1), "#cloud-config\nruncmd: [touch /root/configured]\n")
	m.shell("mesh start ci --yes || true; mesh deploy ci --cpu 0.1 --yes")
	t.Cleanup(func() { _, _ = m.try("mesh stop ci --yes") })
	return m
}

func (m mesh) waitForWarmSandbox() { m.waitFor("mesh sandbox ls ci | grep -w warm") }

func TestSandboxes(t *testing.T) {
	m := meshWithTemplate(t)
	m.waitForWarmSandbox()
	m.shell("mesh status ci | grep 'sandboxes of runner: 1/1 warm'; mesh logs ci --tail 5000 | grep -c Cloud-init")
	for _, command := range []string{"ssh", "exec", "exec -o json"} {
		m.wantRefusal("mesh "+command+` --sandbox $(mesh sandbox ls ci | awk '$4 == "warm" {print $1}') -- true >&2`, "is warm")
	}
	ids := strings.Fields(m.shell("mesh sandbox create ci/runner --ttl 30m & first=$!; mesh sandbox create ci --ttl 30m; wait $first"))
	if len(ids) != 2 || ids[0] == ids[1] {
		t.Fatalf("two concurrent requests got %q, want two different sandboxes", ids)
	}
	first, second := "mesh ssh --sandbox "+ids[0], "mesh ssh --sandbox "+ids[1]
	m.shell(first + " -- 'test -e /root/configured && touch /root/used'")
	m.shell(second + " -- 'test -e /root/configured -a ! -e /root/used'")

	const reserved = `mesh reservation ls -o json | grep -c '"booked",'`
	m.shell(reserved)

	m.step("agent", func(m mesh) { testAgent(m, "--sandbox "+ids[0], "--sandbox "+ids[0], ":") })
	m.step("permission", func(m mesh) {
		m.shell(`mesh role put guests mesh:resources:ssh mesh:resources:logs
			for module in ci other; do mesh operator add guest-$module --role guests --on module/$module --out /root/vms/$module.json; done`)
		defer m.shell("for module in ci other; do mesh operator rm guest-$module --yes; rm /root/vms/$module.json; done")
		for _, command := range []string{"exec", "exec -o json"} {
			command += " --sandbox " + ids[0] + " -- true >&2"
			m.shell("mesh --context /root/vms/ci.json " + command)
			m.wantRefusal("mesh --context /root/vms/other.json "+command, "there is no sandbox")
		}
	})
	m.step("no outbound network", func(m mesh) {
		m.wantOutput("docker inspect -f '{{.HostConfig.NetworkMode}}' mesh.m1.ci.runner.run-"+ids[0], "none")
		m.wantOutput(first+" -- ip route show default", "")
	})
	m.step("console", func(m mesh) { m.waitFor("echo | mesh console --sandbox " + ids[0] + " | grep 'ci login:'") })
	m.step("expiry during commands", func(m mesh) {
		m.wantOutput(fmt.Sprintf(`for way in exec ssh; do mesh $way --sandbox %s -- tail -f /etc/hostname 2>&1 & done |
			{ read; read; mesh sandbox extend %[1]s --ttl 3s >&2; grep -c 'ended during the command: expired'; }`, ids[0]), "2")
		m.wantRefusal(first+" -- true", "expired")
		m.waitFor("! docker inspect mesh.m1.ci.runner.run-" + ids[0])
	})
	m.step("expiry without the controller", func(m mesh) {
		const controller = "$(docker ps -q --filter label=mesh.module=controller)"
		m.shell("mesh sandbox extend " + ids[1] + " --ttl 20s; docker kill --signal STOP " + controller)
		defer m.shell("docker kill --signal CONT " + controller)
		m.shell("docker inspect mesh.m1.ci.runner.run-" + ids[1])
		m.waitFor("! docker inspect mesh.m1.ci.runner.run-" + ids[1])
	})
	m.waitFor(fmt.Sprintf(`mesh call sandboxes/list '{"id": %q}' | grep expired`, ids[1]))
	m.step("run", func(m mesh) {
		m.wantOutput(`cd $(mktemp -d); echo .env >.gitignore; touch .env source; mesh sandbox run ci -- sh -c 'pwd; ls -A; exit 4' || echo $?`,
			"/work\n.gitignore\nsource\n4")
		m.wantOutput("mesh sandbox ls ci | grep -cw ready || true", "0")
	})
	m.step("failing runcmd", func(m mesh) {
		const output = "cannot access '/no-such-file'"
		m.commitVM("ci", fmt.Sprintf(template, 0), "#cloud-config\nruncmd: [ls /no-such-file, touch /root/configured]\n")
		m.shell("mesh deploy ci --yes")
		m.wantRefusal("mesh sandbox create ci", output)
		m.t.Log(m.shell(`mesh status ci | grep -A5 'ci: degraded'; $(mesh status ci | sed -n 's/^  next: //p') | grep -B9 -A9 "` + output + `"`))
	})
	m.shell("mesh stop ci --yes")
	m.waitFor("! " + reserved)
	m.waitFor("! docker ps -a | grep ci.runner.run-")
}

// BenchmarkWarmSandbox measures the median times from the request until a warm sandbox's ID is printed, and until its first
// command has run. The replacement for the claimed sandbox boots meanwhile.
func BenchmarkWarmSandbox(b *testing.B) {
	m := meshWithTemplate(b)
	var created, ran, repeated, logins []time.Duration
	for b.Loop() {
		m.waitForWarmSandbox()
		var start, claimed, end, again, loggedIn time.Duration
		output := m.shell("date +%s%N; id=$(mesh sandbox create ci); date +%s%N; for _ in 1 2; do mesh exec --sandbox $id -- true; date +%s%N; done; " +
			"mesh ssh --sandbox $id -- true; date +%s%N; mesh sandbox rm $id")
		if _, err := fmt.Sscan(output, &start, &claimed, &end, &again, &loggedIn); err != nil {
			b.Fatal(err)
		}
		created, ran, repeated = append(created, claimed-start), append(ran, end-start), append(repeated, again-end)
		logins = append(logins, loggedIn-again)
	}
	b.ReportMetric(0, "ns/op")
	median := func(times []time.Duration) float64 {
		return slices.Sorted(slices.Values(times))[len(times)/2].Seconds()
	}
	b.ReportMetric(median(created), "create-s")
	b.ReportMetric(median(ran), "first-command-s")
	b.ReportMetric(median(repeated), "second-command-s")
	b.ReportMetric(median(repeated)/median(logins), "second-command-of-ssh")
	if median(ran) > 0.5 {
		b.Errorf("the first commands ended after %v, of which creation took %v, want a median of at most 0.5 s", ran, created)
	}
}
