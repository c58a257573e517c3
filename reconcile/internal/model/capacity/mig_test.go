package capacity_test

import (
	"context"
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/placement"
	"github.com/mesh-control/mesh/schema"
)

const (
	cardAddress = "0000:3b:00.0"
	threeSlices = "3g.40gb,2g.20gb,2g.20gb"
)

// migMesh has node n1 with one NVIDIA card. The test responds to its commands.
type migMesh struct {
	*mesh
	commands []api.Command
}

func (m *migMesh) Enqueue(context.Context, pgx.Tx, extension.Command) (string, error) {
	id := strconv.Itoa(len(m.commands))
	m.commands = append(m.commands, api.Command{ID: id, State: command.StateSent})
	return id, nil
}

func (m *migMesh) Cancel(context.Context, pgx.Tx, string) error { return nil }

func (m *migMesh) Status(_ context.Context, _ extension.Queryer, id, _ string) (api.Command, error) {
	i, err := strconv.Atoi(id)
	return m.commands[i], err
}

func newMIGMesh(t *testing.T, layout string) *migMesh {
	t.Parallel()
	m := &migMesh{}
	m.mesh = newMesh(t, func(s *setup) {
		s.more = []extension.Extension{{Name: "commands", Gives: extension.Ports{Commands: m}}}
	})
	m.addNode("n1", 0, nil)
	m.reportLayout(layout)
	return m
}

func (m *migMesh) reportLayout(layout string) {
	card := map[string]string{"pci": cardAddress}
	devices := []schema.Device{{Class: "gpu", Path: "/dev/dri/renderD128", Attributes: card}, {Class: "nvidia", Path: "/dev/nvidia0", Attributes: card}}
	if layout != command.MIGOff {
		card[schema.AttributeMIGLayout] = layout
		for i, profile := range strings.Split(layout, ",") {
			devices = append(devices, schema.Device{Class: schema.DeviceMIG, Path: fmt.Sprint("/ci", i), Attributes: map[string]string{
				"pci": cardAddress, schema.AttributeMIGProfile: profile, schema.AttributeMIGFiles: fmt.Sprint("/dev/nvidia0 /gi", i),
			}})
		}
	}
	m.setInventory("n1", schema.InventoryDevices, devices)
	m.sendReports()
}

func (m *migMesh) request(layout string) {
	m.t.Helper()
	mustCall(m.mesh, api.MIGSet, api.MIGSetIn{Node: "n1", GPU: cardAddress, Layout: layout})
	m.Settle()
}

// respond ends the last command, and lets the reconciler run once.
func (m *migMesh) respond(response api.Command) {
	response.ID, response.Ended = m.commands[len(m.commands)-1].ID, true
	m.commands[len(m.commands)-1] = response
	m.advanceClockWithHeartbeats(15 * time.Second)
}

func succeeded(result string) api.Command {
	return api.Command{State: command.StateSucceeded, Result: json.RawMessage(result)}
}

func (m *migMesh) expectChange(commands int, state, message string) {
	m.t.Helper()
	card := mustCall(m.mesh, api.MIGList, api.NodeRef{Node: "n1"}).Cards[0]
	if len(m.commands) != commands || card.State != state || !strings.Contains(card.Message, message) {
		m.t.Fatalf("card = %+v after %d commands, want state %q and message %q after %d", card, len(m.commands), state, message, commands)
	}
}

func wantDevices(class string, count int, profile string) *api.Wanted {
	request := placement.DeviceRequest{Class: class, Count: count}
	if profile != "" {
		request.Selector = map[string]string{schema.AttributeMIGProfile: profile}
	}
	return &api.Wanted{Devices: []placement.DeviceRequest{request}}
}

func (m *migMesh) place(module string, wanted *api.Wanted) {
	m.t.Helper()
	m.recordBuild(module, nil)
	mustCall(m.mesh, api.PlacementPut, api.PlaceIn{Module: module, Wanted: wanted})
	m.Settle()
}

func TestLayoutWaitsForBookingsAndEvictsNothing(t *testing.T) {
	m := newMIGMesh(t, threeSlices)
	m.place("trainer", wantDevices("mig", 1, "3g.40gb"))
	later := wantDevices("mig", 1, "2g.20gb")
	later.From, later.To = m.Now().Add(time.Hour), m.Now().Add(2*time.Hour)
	reservation := m.reserve(api.ReservationIn{Wanted: *later})
	m.request(threeSlices)
	m.expectChange(0, "", "")
	m.request("7g.80gb")
	m.expectChange(0, api.MIGWaiting, "booked by reservation "+reservation.ID+", trainer")

	m.place("latecomer", wantDevices("mig", 1, ""))
	mustCall(m.mesh, api.PlacementPut, api.PlaceIn{Module: "trainer", Wanted: &api.Wanted{Priority: 5, Devices: wantDevices("mig", 1, "3g.40gb").Devices}})
	m.recordBuild("trainer", nil)
	m.advanceClockWithHeartbeats(6 * time.Minute)
	expectEqual(t, "nodes of the holder", m.assignedNodes("trainer"), []string{"n1"})
	expectEqual(t, "nodes of a new claimant", m.assignedNodes("latecomer"), nil)
	mustCall(m.mesh, api.PlacementPut, api.PlaceIn{Module: "trainer", Replicas: new(0)})
	m.advanceClockWithHeartbeats(15 * time.Second)
	m.expectChange(0, api.MIGWaiting, "booked by reservation")
	mustCall(m.mesh, api.ReservationRelease, api.ReservationRef{ID: reservation.ID})
	m.advanceClockWithHeartbeats(15 * time.Second)
	m.expectChange(1, api.MIGApplying, "")
	whole := m.reserve(api.ReservationIn{Wanted: api.Wanted{WholeNode: true}})
	expectEqual(t, "state of a reservation of the whole node", whole.State, api.ReservationPending)
	mustCall(m.mesh, api.ReservationRelease, api.ReservationRef{ID: whole.ID})
	expectAPIError(m.mesh, api.MIGCancel, api.MIGCardRef{Node: "n1", GPU: cardAddress}, api.CodeConflict, "is applying")
	expectAPIError(m.mesh, api.MIGSet, api.MIGSetIn{Node: "n1", GPU: cardAddress, Layout: "off"}, api.CodeConflict, "is applying")

	m.respond(succeeded(`{"users": ["trainer"]}`))
	m.expectChange(1, api.MIGWaiting, "still runs trainer")
	m.advanceClockWithHeartbeats(15 * time.Second)
	m.respond(succeeded(`{}`))
	m.expectChange(2, api.MIGApplying, "not reported")
	expectEqual(t, "nodes of a new claimant before the report", m.assignedNodes("latecomer"), nil)
	m.reportLayout("7g.80gb")
	m.expectChange(2, "", "")
	expectEqual(t, "nodes of a new claimant after the report", m.assignedNodes("latecomer"), []string{"n1"})
}

func TestLayoutChangeRecoversOrFailsClearly(t *testing.T) {
	m := newMIGMesh(t, command.MIGOff)
	m.advanceClockWithHeartbeats(2*time.Minute, "n1")
	m.request(threeSlices)
	m.expectChange(0, api.MIGWaiting, "unreachable")
	m.sendReports()
	m.stopControllerUntil(m.Now().Add(time.Minute))
	m.expectChange(1, api.MIGApplying, "")
	m.place("video", wantDevices("gpu", 1, ""))
	m.respond(api.Command{State: command.StateTimedOut})
	m.advanceClockWithHeartbeats(15 * time.Second)
	m.expectChange(2, api.MIGApplying, "")
	expectEqual(t, "nodes while the outcome is unknown", m.assignedNodes("video"), nil)
	m.respond(api.Command{State: command.StateFailed, Message: "the card is busy"})
	m.expectChange(2, api.MIGFailed, "the card is busy")
	expectEqual(t, "nodes after the failure", m.assignedNodes("video"), []string{"n1"})

	m.request(threeSlices)
	m.expectChange(2, api.MIGWaiting, "booked by video")
	mustCall(m.mesh, api.MIGCancel, api.MIGCardRef{Node: "n1", GPU: "3B:00.0"})
	m.expectChange(2, "", "")
	m.request(threeSlices)
	m.inTx(func(tx pgx.Tx) error { return m.Hosts[0].RecordRestore(t.Context(), tx, extension.Restore{Epoch: 2}) })
	m.expectChange(2, api.MIGFailed, "recovered")
	expectAPIError(m.mesh, api.MIGSet, api.MIGSetIn{Node: "n1", GPU: "0000:01:00.0", Layout: "off"}, api.CodeNotFound, "no NVIDIA card")
	expectAPIError(m.mesh, api.MIGSet, api.MIGSetIn{Node: "n1", GPU: cardAddress, Layout: "half"}, api.CodeInvalidInput, "not a MIG profile")
}

func TestCardAndSlicesExcludeEachOther(t *testing.T) {
	m := newMIGMesh(t, command.MIGOff)
	card := m.reserve(api.ReservationIn{Wanted: *wantDevices("gpu", 1, "")})
	m.reportLayout(threeSlices)
	m.place("pair", wantDevices("mig", 2, "2g.20gb"))
	expectEqual(t, "nodes while the card is booked", m.assignedNodes("pair"), nil)
	mustCall(m.mesh, api.ReservationRelease, api.ReservationRef{ID: card.ID})
	m.place("single", wantDevices("mig", 1, ""))
	expectEqual(t, "holders of the slices", strings.Split(m.deviceHolders(), ",")[2:], []string{"single", "pair", "pair"})

	mustCall(m.mesh, api.PlacementPut, api.PlaceIn{Module: "single", Replicas: new(0)})
	m.inTx(func(tx pgx.Tx) error {
		section, err := m.Context().Devices.Booked(t.Context(), tx, "n1")
		var assigned schema.DeviceAssignment
		var paths []string
		_ = json.Unmarshal(section.Assignments[0], &assigned)
		for _, d := range assigned.Devices {
			paths = append(paths, d.Path)
		}
		expectEqual(t, "files of two slices", paths, []string{"/ci1", "/dev/nvidia0", "/gi1", "/ci2", "/gi2"})
		return err
	})
	mustCall(m.mesh, api.PlacementPut, api.PlaceIn{Module: "pair", Replicas: new(0)})
	if r := m.reserve(api.ReservationIn{Wanted: *wantDevices("nvidia", 1, "")}); !strings.Contains(r.Reason, "held by its MIG slices") {
		t.Errorf("reservation of a divided card is %s: %q, want it pending", r.State, r.Reason)
	}
}
