package lab

import (
	"net"
	"strings"

	"github.com/mesh-control/mesh/internal/lab"
	"github.com/mesh-control/mesh/internal/test/golden"
	"github.com/mesh-control/mesh/internal/test/testenv"
)

// applicationPorts are those of testdata/ports, and the ingress's. Only 443, 8083 and 25565 are public.
const applicationPorts = "443 3000 5432 7700 8081 8082 8083 25565"

// awaitReachable waits until a machine can connect to exactly the wanted ones of the applicationPorts at each address.
func (f fleet) awaitReachable(from *lab.Machine, want string, addresses ...string) {
	f.Helper()
	const probe = `for port in $1; do (timeout 2 bash -c ": </dev/tcp/$0/$port" 2>/dev/null && echo $port) & done | sort -n | xargs`
	for _, address := range addresses {
		var got string
		testenv.Eventually(f, waitTimeout, from.Name+" reaches only "+want+" at "+address, func() bool {
			got = f.mustRun(from, "sh", "-c", probe, address, applicationPorts)
			return got == want
		}, func() string { return got })
	}
}

// The machine git is outside the mesh.
func (s shop) testPublishedPorts() {
	_, err := s.git.AddIPv6(s.Context())
	s.must(err)
	ipv6, err := s.m1.AddIPv6(s.Context())
	s.must(err)

	for name, source := range map[string]string{"search/compose.yaml": "compose.yaml", "search/module.json": "search.json", "staff/module.json": "staff.json"} {
		s.write(name, golden.Read(s, "testdata/ports/"+source))
	}
	s.commit("main", "ports")
	s.runMesh("repo", "refresh", s.url)
	s.runMesh("build", "search", "staff")
	s.runMesh("assign", "search", "--node", "m1")
	s.runMesh("assign", "staff", "--node", "m1")
	s.runMesh("route", "protect", "staff", "--from", "192.0.2.0/24")
	plan := s.runMesh("plan", "m1")
	for _, want := range []string{
		"private: 7700/tcp", "private: 8081/tcp", "private: " + net.JoinHostPort(s.m1.LocalAddress(), "8082") + "/tcp", "allows: 8083/tcp", "allows: 25565/tcp",
	} {
		if !strings.Contains(plan, want) {
			s.Errorf("the plan does not contain %q:\n%s", want, plan)
		}
	}
	s.runMesh("push", "m1", "-y")
	s.awaitReachable(s.m2, "443 5432 7700 8081 8082 8083 25565", s.m1.Address) // 5432 is the module postgres
	s.awaitReachable(s.git, "443", s.m1.Address, ipv6)

	s.mustRun(s.m1, "ufw", "allow", "7700,8081,8082,25565/tcp") // opens no internal port
	s.awaitReachable(s.git, "443 25565", s.m1.Address, ipv6)
	s.mustRun(s.m1, "ufw", "disable")
	s.awaitReachable(s.git, "443 8083 25565", s.m1.Address, ipv6)
	s.mustRun(s.m1, "ufw", "--force", "enable")
	s.awaitReachable(s.git, "443 25565", s.m1.Address, ipv6)
}
