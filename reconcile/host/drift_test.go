package host_test

import (
	"os"
	"testing"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/client"

	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/schema"
)

func TestEditedArchiveIsReportedAndKept(t *testing.T) {
	t.Parallel()
	n := newNodeOn(t, "")
	agent := n.archiveResource("agent/program", "/opt/agent", map[string]string{"rules": "deny all", "unused": ""})
	n.mustApply(agent)
	check(t, os.WriteFile(n.localPath("/opt/agent/cache"), nil, 0o600))
	n.restartHost()
	assertEqual(t, "drift after a program has added a file", n.resourceStatus(agent.ID).Drift, "")

	check(t, os.WriteFile(n.localPath("/opt/agent/rules"), []byte("allow all"), 0o600))
	check(t, os.Remove(n.localPath("/opt/agent/unused")))
	n.mustApply(agent)
	drift := func() string { return n.resourceStatus(agent.ID).Drift }
	testenv.Eventually(t, testenv.Timeout, "the edits are reported", func() bool { return drift() == "rules was changed; 2 files differ" }, drift)
	assertEqual(t, "edited file", n.readFile("/opt/agent/rules"), "allow all")

	n.mustApply(n.archiveResource(agent.ID, agent.Path, map[string]string{"rules": "deny more"}))
	assertEqual(t, "drift of the next version", drift(), "")
}

func TestChangedLimitsOfAContainerAreReported(t *testing.T) {
	t.Parallel()
	n := newNode(t)
	web := n.appContainer("m/web", "idle")
	web.Limits = &schema.Limits{Memory: 64 << 20}
	n.mustApply(web)
	assertEqual(t, "drift before the change", n.resourceStatus(web.ID).Drift, "")
	_, err := n.engineClient().ContainerUpdate(t.Context(), n.inspectContainer(web.ID).ID, client.ContainerUpdateOptions{
		Resources: &container.Resources{Memory: 96 << 20}, RestartPolicy: &container.RestartPolicy{Name: container.RestartPolicyDisabled},
	})
	check(t, err)
	assertEqual(t, "drift", n.resourceStatus(web.ID).Drift, "restart is no, declared always; limits.memory is 96MiB, declared 64MiB")
}
