package lab

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/lab"
	"github.com/mesh-control/mesh/internal/test/testenv"
)

// TestLongRentedMachines has a lab of its own. m1 and m2 are each behind their own 1:1 NAT and a default-deny ufw, and the machine
// git is an operator's computer.
func TestLongRentedMachines(t *testing.T) {
	f := rentMachines(t)
	f.checkPreflight()
	f.installAndJoin()

	s := f.newShop()
	s.nodes = []*lab.Machine{f.m1, f.m2}
	s.runMesh("assign", "postgres", "--node", "m1")
	s.runMesh("deploy", "shop", "--replicas", "2", "-y")
	s.run(t, "database", shop.testDatabaseBehindNAT)
	s.run(t, "other ports stay closed", shop.testOtherPortsStayClosed)
	s.run(t, "published ports", shop.testPublishedPorts)
	s.run(t, "operator", shop.testRemoteOperator)
	s.run(t, "tunnel", shop.testTunnelBehindNAT)
	s.run(t, "explicit denial", shop.testExplicitDenial)
	s.run(t, "remote builder", shop.testRemoteBuilder)
	s.run(t, "reboot", shop.testRebootWithFirewall)
	s.run(t, "uninstall", func(s shop) {
		s.mustRun(s.m1, "mesh-genesis", "uninstall", "--dir", "/srv/mesh", "--yes")
		if rules := s.mustRun(s.m1, "sh", "-ec", "iptables-save; ip6tables-save; nft list tables"); strings.Contains(strings.ToUpper(rules), "MESH-") {
			s.Errorf("Mesh's rules remain:\n%s", rules)
		}
	})
}

func rentMachines(t *testing.T) fleet {
	f := fleet{TB: t, lab: startOwnLab(t, "cloud", 2)}
	f.m1, f.m2, f.git = f.machine("m1"), f.machine("m2"), f.machine("git")
	f.operator = f.m1
	for _, m := range []*lab.Machine{f.m1, f.m2} {
		f.must(m.PutBehindNAT(t.Context()))
		f.must(m.EnableUFW(t.Context()))
	}
	return f
}

var printedCommand = regexp.MustCompile(`run(?: there)?: ((?:ufw|nft|iptables) .*)`)

// runPrintedRule runs the first firewall command in a program's output.
func (f fleet) runPrintedRule(m *lab.Machine, output string) {
	f.Helper()
	found := printedCommand.FindStringSubmatch(output)
	if found == nil {
		f.Fatalf("no firewall command in:\n%s", output)
	}
	f.Logf("%s\non %s: %s", output, m.Name, found[1])
	f.mustRun(m, "sh", "-ec", found[1])
}

// followDoctor waits until mesh doctor has a fix for m that contains text, runs it, and waits until the finding has gone.
func (f fleet) followDoctor(m *lab.Machine, text string) {
	f.Helper()
	fix := regexp.MustCompile("on " + m.Name + ", run: .*" + regexp.QuoteMeta(text) + ".*")
	var report string
	hasFix := func() bool {
		report, _ = f.tryRun(f.operator, "mesh", "doctor") // exits non-zero when it finds a problem
		return fix.MatchString(report)
	}
	testenv.Eventually(f, waitTimeout, "mesh doctor suggests "+text, hasFix, func() string { return report })
	f.Log(report)
	f.runPrintedRule(m, fix.FindString(report))
	testenv.Eventually(f, waitTimeout, "the finding disappears", func() bool { return !hasFix() }, func() string { return report })
}

func (f fleet) checkPreflight() {
	preflight := func(flags ...string) (string, error) {
		return f.tryRun(f.m1, "mesh-genesis", append([]string{"preflight", "--dir", "/srv/mesh", "--source", "/usr/src/mesh"}, flags...)...)
	}
	if out, err := preflight("--address", f.m1.Address); err == nil || !strings.Contains(out, "--public-address "+f.m1.Address) {
		f.Errorf("preflight with the public address as --address: %v, want a failure that names --public-address\n%s", err, out)
	}
	wantPass := func(firewall string) {
		out, err := preflight("--public-address", f.m1.Address)
		if err != nil || !strings.Contains(out, "containers will reach") || !strings.Contains(out, f.m1.LocalAddress()+", public") {
			f.Fatalf("preflight with %s: %v, want a tested path at the local address\n%s", firewall, err, out)
		}
		f.Log(out)
	}
	before := f.mustRun(f.m1, "iptables", "-S")
	wantPass("ufw")
	if after := f.mustRun(f.m1, "iptables", "-S"); after != before {
		f.Errorf("preflight changed the rules from:\n%s\nto:\n%s", before, after)
	}

	f.mustRun(f.m1, "sh", "-ec", `iptables -I INPUT -j REJECT --reject-with icmp-host-prohibited
iptables -I INPUT -i lo -j ACCEPT; iptables -I INPUT -m state --state RELATED,ESTABLISHED -j ACCEPT`)
	wantPass("a rejecting INPUT chain, as on Oracle Cloud")
	f.mustRun(f.m1, "sh", "-ec", "for rule in 1 2 3; do iptables -D INPUT 1; done")

	f.mustRun(f.m1, "nft", `add table inet own
add chain inet own input { type filter hook input priority 0; policy drop; }
add rule inet own input iif lo accept; add rule inet own input ct state established accept`)
	out, err := preflight("--public-address", f.m1.Address)
	if err == nil {
		f.Fatalf("preflight passes although nftables drops containers' packets:\n%s", out)
	}
	f.runPrintedRule(f.m1, out)
	wantPass("nftables and the printed rule")
	f.mustRun(f.m1, "nft", "delete table inet own")
}

func (f fleet) installAndJoin() {
	err := f.lab.InstallMesh(f.Context())
	if err == nil || !strings.Contains(err.Error(), "cannot reach the controller") {
		f.Fatalf("install and join: %v, want only the join to fail", err)
	}
	if doctor, _ := f.tryRun(f.m1, "mesh", "doctor"); strings.Contains(doctor, "firewall") {
		f.Errorf("a single machine needs no rule, but mesh doctor prints:\n%s", doctor)
	}
	f.runPrintedRule(f.m1, err.Error())
	f.must(f.m2.Join(f.Context()))
	if n := f.getNode("m2"); n.Address != f.m2.LocalAddress() || n.PublicAddress != f.m2.Address || !n.Remote {
		f.Fatalf("m2 = %+v, want a remote node at %s with the public address %s", n, f.m2.LocalAddress(), f.m2.Address)
	}
}

func (s shop) testDatabaseBehindNAT() {
	for m, database := range map[*lab.Machine]string{s.m1: s.m1.LocalAddress(), s.m2: s.m1.Address} {
		if r := s.replica(m, shopHost); r.Node != m.Name || !strings.Contains(r.DatabaseURL, "@"+database+":") {
			s.Errorf("%s serves %+v, want its own replica with the database at %s", m.Name, r, database)
		}
		if got := s.sql(m, shopHost, "SELECT count(*) FROM migrations"); got != "1" {
			s.Errorf("the replica on %s counts %s migrations, want 1", m.Name, got)
		}
	}
}

func (s shop) testOtherPortsStayClosed() {
	gitPort := s.mustRun(s.m1, "sh", "-c", `. /srv/mesh/addresses.sh; echo ${git_url##*:}`)
	if out, err := s.tryRun(s.git, "curl", "-sS", "--connect-timeout", "2", "http://"+s.m1.Address+":"+gitPort); err == nil {
		s.Errorf("another machine reaches the git server, which only nodes and containers may: %s", out)
	}
	const connect = `busybox httpd -f -p 9000 -h /srv & trap "kill $!" EXIT
until curl -so /dev/null "http://$0:9000"; do sleep 0.1; done
pid=$(docker inspect -f '{{.State.Pid}}' "$(docker ps -qf label=mesh.module=shop | head -1)")
for port in 9000 $1; do nsenter -t "$pid" -n curl -so /dev/null --connect-timeout 2 "http://$0:$port" && echo open || echo closed; done`
	if got := s.mustRun(s.m1, "sh", "-ec", connect, s.m1.LocalAddress(), gitPort); got != "closed\nopen" {
		s.Errorf("from a container, an unrelated server and the git server are %q, want closed and open", got)
	}
}

func (s shop) testRemoteOperator() {
	operator, err := os.ReadFile(s.m1.Path("/srv/mesh/operator.json"))
	s.must(err)
	s.must(os.MkdirAll(s.git.Path("/srv/mesh"), 0o700))
	s.must(os.WriteFile(s.git.Path("/srv/mesh/operator.json"), operator, 0o600))
	s.operator = s.git
	if got := s.runMesh("exec", "shop", "--node", "m2", "--", "sh", "-c", "echo $NODE"); got != "m2" {
		s.Errorf("mesh exec on m2 prints %q, want m2", got)
	}
	port := s.mustRun(s.m1, "sh", "-c", `. /srv/mesh/addresses.sh; echo $controller_port`)
	s.mustRun(s.git, "sh", "-ec", `mesh monitoring ca >ca.pem; curl -fsS --cacert ca.pem "$0"`, "https://"+s.m1.Address+":"+port+"/healthz")
}

func (s shop) testTunnelBehindNAT() {
	s.mustRun(s.m2, "sh", "-ec", "ip link set eth0 mtu 1460; ip -n nat link set inside mtu 1460") // as on Google Cloud
	s.runMesh("assign", "networking", "--node", "m1", "--node", "m2")
	s.runMesh("push", "--behind", "-y")
	s.followDoctor(s.m1, "51820/udp")
	s.followDoctor(s.m2, "51820/udp")
	if mtu := s.mustRun(s.m2, "sh", "-c", "ip -o link show mesh-private"); !strings.Contains(mtu, "mtu 1380 ") {
		s.Errorf("the tunnel on a link with MTU 1460 is %s, want MTU 1380", mtu)
	}
	const fragments = "nstat -asz IpFragCreates | awk '/IpFrag/ { print $2 }'"
	before := s.mustRun(s.m2, "sh", "-c", fragments)
	s.waitFor("a full packet passes the tunnel", func() bool {
		_, err := s.tryRun(s.m2, "sh", "-c", `busybox ping -c 1 -W 2 -s 1352 "$(getent hosts m1.mesh | cut -d " " -f 1)"`)
		return err == nil
	})
	if after := s.mustRun(s.m2, "sh", "-c", fragments); after != before {
		s.Errorf("the count of fragments rose from %s to %s", before, after)
	}
}

// Mesh's rules must not override the operator's.
func (s shop) testExplicitDenial() {
	s.mustRun(s.m1, "ufw", "deny", "in", "on", "docker0", "to", "any", "port", "5432")
	postgresIs := func(state string) func() bool {
		return func() bool {
			out, _ := s.tryRun(s.m1, "mesh", "status", "postgres")
			return strings.Contains(out, state)
		}
	}
	s.waitFor("postgres is not ready", postgresIs("0/1"))
	s.followDoctor(s.m1, "docker0")
	s.waitFor("postgres is ready", postgresIs("1/1"))
	s.mustRun(s.m1, "sh", "-ec", `for bridge in docker0 br-+; do ufw delete allow in on $bridge to $0 port 5432 proto tcp; done
ufw delete deny in on docker0 to any port 5432`, s.m1.LocalAddress())
}

// The builder on m2 reads Mesh's own repository from m1, and pushes to its registry.
func (s shop) testRemoteBuilder() {
	s.moveBuilderToM2()
	s.runMesh("build", "networking", "shop", "--no-cache")
	for _, module := range []string{"networking", "shop"} {
		if last := s.listBuilds(module)[0]; last.Builder != "m2" {
			s.Errorf("latest build of %s = %+v, want one on m2", module, last)
		}
	}
}

func (s shop) testRebootWithFirewall() {
	s.must(s.m1.Kill())
	s.must(s.m1.Start(s.Context()))
	if status := s.mustRun(s.m1, "ufw", "status"); !strings.Contains(status, "Status: active") {
		s.Fatalf("ufw status after the reboot = %s, want active", status)
	}
	s.waitFor("the replica on m1 reaches its database", func() bool {
		r, _ := s.tryReplica(s.m1, shopHost)
		_, err := post(s.transport(s.m1), shopHost+"/sql", "SELECT 1")
		return r.Node == "m1" && err == nil
	})
	s.awaitReachable(s.git, "443 25565", s.m1.Address)
}
