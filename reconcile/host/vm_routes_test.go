package host_test

import (
	"testing"

	"github.com/mesh-control/mesh/internal/protocol/vm"
	"github.com/mesh-control/mesh/reconcile/host"
	"github.com/mesh-control/mesh/schema"
)

func TestLongNewDomainDoesNotRebootVM(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	declare := func(version, domain string) []schema.Resource {
		r := s.server(version, "healthy")
		r.Entrypoint, r.Command, r.Routes[0].Host = []string{vm.Program, vm.CommandRun}, []string{"{}"}, domain
		r.Files = []schema.ContainerFile{{Target: vm.Program, Content: new("#!/app web\n"), Mode: "0755"}}
		return s.with(r)
	}
	s.mustApply(declare("1", "old.example.org")...)
	started := s.inspectContainer(siteServer).Started
	s.mustApply(declare("1", siteHost)...)
	s.assertSettled("1")

	worker := expectExit(s.appContainer("shop/worker", "exit", "3"))
	s.applyExpecting(host.OutcomeRolledBack, "shop/worker", append(declare("1", "rejected.example.org"), worker)...)
	s.assertSettled("1")
	assertEqual(t, "start of the VM", s.inspectContainer(siteServer).Started, started)

	s.mustApply(declare("2", siteHost)...)
	s.assertSettled("2")
}
