package baremetal

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// newMeshWithSteps has the inspected machine r1, and the profile rack/wired with the steps port and dns.
func newMeshWithSteps(t *testing.T, run func(id string, call extension.StepCall) (string, error)) (*mesh, api.MachineInstallIn) {
	part := func(id string) extension.Part {
		return extension.Step(id, "1", func(_ context.Context, call extension.StepCall) (string, error) { return run(id, call) })
	}
	m := newMesh(t, extension.Plugin("rack", extension.Extension{Parts: []extension.Part{part("dns"), part("port")}, Profiles: []extension.Profile{
		{Name: "wired", Image: imageSource, Steps: []string{"port", "dns"}}, {Name: "typo", Image: imageSource, Steps: []string{"prot"}},
	}}))
	m.addInspected("r1", "")
	in := installation("r1", "A")
	in.Profile = "rack/wired"
	return m, in
}

func TestPluginStepsRunInOrderBeforeEraseAndAfterJoin(t *testing.T) {
	var calls []string
	outcome, failure := extension.SyncAgain, error(nil)
	m, in := newMeshWithSteps(t, func(id string, call extension.StepCall) (string, error) {
		calls = append(calls, id+" "+call.Phase+" "+call.Machine.Name)
		return outcome, failure
	})
	do(m, api.MachineInstall, in)
	m.runTo("r1", api.MachineStepPrepare)
	m.wantErases(0)
	failure = errors.New("the switch is busy")
	m.Advance(2 * time.Second)
	if got, want := m.show("r1").Operation.Message, "retrying the step port: the switch is busy"; got != want {
		t.Errorf("message = %q, want %q", got, want)
	}
	outcome, failure = extension.Done, nil
	m.Hosts = nil
	m.Advance(time.Minute)
	m.AddController()
	m.runTo("r1", api.MachineStepJoin)
	m.join("r1", macs["r1"])
	state := m.runTo("r1", api.MachineStepDone).State
	want := []string{"port before-erase r1", "dns before-erase r1", "port after-join r1", "dns after-join r1"}
	if calls = slices.Compact(calls); state != api.MachineJoined || !slices.Equal(calls, want) {
		t.Errorf("state = %s after %q, want joined after %q", state, calls, want)
	}
}

func TestFailedPluginStepStopsTheInstallation(t *testing.T) {
	var run func() (string, error)
	m, in := newMeshWithSteps(t, func(string, extension.StepCall) (string, error) { return run() })
	refused(m, api.MachineInstall, api.MachineInstallIn{Profile: "rack/typo", Machines: in.Machines}, "the step prot, which no plugin provides")
	refuse := func() (string, error) { return "", &api.Error{Message: "no such port"} }
	for want, each := range map[string]func() (string, error){
		"the step port failed: no such port": refuse,
		`it returned "soon"`:                 func() (string, error) { return "soon", nil },
		"panic: bug":                         func() (string, error) { panic("bug") },
		"cancelled by": func() (string, error) {
			_, err := api.MachineCancel.Do(t.Context(), m, r1)
			return extension.Done, err
		},
		"timed out after 30 minutes: waiting for the step port": func() (string, error) {
			_, err := m.Store.Exec(t.Context(), `UPDATE mesh.machines SET operation = operation || '{"deadline": "2000-01-01T00:00:00Z"}'`)
			return extension.SyncAgain, err
		},
	} {
		run = each
		m.Advance(reportGrace)
		do(m, api.MachineInstall, in)
		m.wantFailure("r1", api.MachineInspected, want)
	}
	m.wantErases(0)

	run = func() (string, error) { return extension.Done, nil }
	do(m, api.MachineInstall, in)
	m.runTo("r1", api.MachineStepJoin)
	run = refuse
	m.join("r1", macs["r1"])
	m.wantFailure("r1", api.MachineFailed, "no such port; node r1 is cordoned")
	if findings, err := checkMachines(t.Context(), m.Context()); len(findings) != 1 || !strings.Contains(findings[0].Fix, "mesh node forget r1") {
		t.Errorf("findings = %+v, %v; want the advice to forget the node", findings, err)
	}
}
