package baremetal

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/protocol/netboot"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
)

const (
	// reportGrace is how long a controller that has started waits for queued reports before a step can time out.
	reportGrace = 2 * time.Minute
	// orderValidity is how long after it is issued a command may start.
	orderValidity = 10 * time.Minute
	joinTimeout   = time.Hour
)

// stepTimeouts limits the steps. That of the step erase starts again with each progress. A batch has its own expiry.
var stepTimeouts = map[string]time.Duration{
	api.MachineStepImage: command.SitePrepare.Timeout + 2*orderValidity, api.MachineStepBoot: 30 * time.Minute,
	api.MachineStepErase: 15 * time.Minute, api.MachineStepConfigure: 15 * time.Minute, api.MachineStepJoin: joinTimeout,
	api.MachineStepPrepare: pluginStepTimeout, api.MachineStepFinish: pluginStepTimeout,
}

// step advances one operation. Its methods return an [api.Error] to fail the operation.
type step struct {
	session
	at site
	m  *machine
	op *operation
}

func (s step) advance(ctx context.Context, caughtUp bool) error {
	err := s.run(ctx)
	if timeout, limited := stepTimeouts[s.op.Step]; err == nil && limited && caughtUp && s.Clock.Now().After(s.op.Deadline) {
		err = blocked("", "timed out after %.0f minutes: %s", timeout.Minutes(), s.op.Message)
	}
	refusal := asRefusal(err)
	if refusal == nil {
		return err
	}
	return s.fail(ctx, s.m, describeRefusal(refusal))
}

func describeRefusal(refusal *api.Error) string {
	if refusal.Remedy == "" {
		return refusal.Message
	}
	return refusal.Message + " (" + refusal.Remedy + ")"
}

func (s step) run(ctx context.Context) error {
	switch s.op.Step {
	case api.MachineStepJoin:
		return s.awaitNode(ctx)
	case api.MachineStepPrepare, api.MachineStepFinish:
		return s.awaitPluginSteps(ctx)
	}
	if s.at.sealingKey == nil {
		return s.at.check()
	}
	switch s.op.Step {
	case api.MachineStepApproval:
		return s.awaitApproval(ctx)
	case api.MachineStepImage:
		return s.awaitImage(ctx)
	case api.MachineStepBoot:
		return s.awaitRamdisk(ctx)
	}
	return s.awaitOrder(ctx)
}

func (s step) enter(next, message string) {
	s.op.Step, s.op.Message, s.op.Command, s.op.Percent = next, message, "", 0
	s.op.Deadline = s.Clock.Now().Add(stepTimeouts[next])
}

// send enqueues the step's command. The machines of one request share a command with the same subject.
func (s step) send(ctx context.Context, kind command.Kind, subject string, payload any) (err error) {
	c := extension.Command{
		Node: s.m.Site, Kind: kind.Name, Payload: payload, By: s.op.By, NotAfter: s.Clock.Now().Add(orderValidity), Subject: subject,
		Key: strings.Join([]string{workSite, s.m.Site, s.op.ID, kind.Name, subject}, ":"),
	}
	if kind.Destructive {
		c.Batch = s.op.Batch
	}
	s.op.Command, err = s.Commands.Enqueue(ctx, s.tx, c)
	return err
}

// commandResult reports whether the step's command has succeeded. It returns an [api.Error] if it has failed.
func (s step) commandResult(ctx context.Context) (succeeded bool, result []byte, err error) {
	var state, message string
	var ended bool
	err = s.tx.QueryRow(ctx, `SELECT state, ended_at IS NOT NULL, message, result FROM mesh.commands WHERE id = $1`, s.op.Command).
		Scan(&state, &ended, &message, &result)
	switch {
	case errors.Is(err, pgx.ErrNoRows):
		return false, nil, blocked("", "the command for site %s no longer exists", s.m.Site)
	case ended && state != command.StateSucceeded:
		return false, nil, blocked("", "site %s: %s", s.m.Site, cmp.Or(message, "the command was "+state))
	}
	return ended, result, err
}

// ramdisk returns the machine's part of the site's report. ok is false until the site has the operation in its table.
func (s step) ramdisk() (report netboot.Machine, ok bool) {
	if s.at.status == nil || s.at.status.Machines[s.m.MAC].Operation != s.op.ID {
		return report, false
	}
	return s.at.status.Machines[s.m.MAC], true
}

func (s step) awaitApproval(ctx context.Context) error {
	if s.op.Batch != "" {
		if held, err := s.Quorum.Admit(ctx, s.tx, s.op.Batch, s.m.Name, command.MachineErase.Name); held || err != nil {
			s.op.Message = "waiting for another operator to run: mesh batch approve " + s.op.Batch
			return err
		}
	}
	if s.op.Kind != api.OperationInstall {
		return s.startBoot(ctx)
	}
	s.enter(api.MachineStepImage, "waiting for site "+s.m.Site+" to download and check the image")
	return s.send(ctx, command.SitePrepare, "", netboot.PrepareIn{Source: s.op.Image.Source})
}

func (s step) awaitImage(ctx context.Context) error {
	succeeded, result, err := s.commandResult(ctx)
	if err != nil {
		return err
	}
	if !succeeded {
		return nil
	}
	var image netboot.Image
	if json.Unmarshal(result, &image) != nil || image.Source != s.op.Image.Source || image.Size <= 0 {
		return blocked("run the command again", "the description of the image from site %s is malformed or has expired", s.m.Site)
	}
	if disk, needed := s.op.Disks[0], image.Size+netboot.SeedSpace; disk.Size < needed {
		return blocked("", "disk %s has %d bytes, but the image needs %d", disk.Serial, disk.Size, needed)
	}
	s.op.Image = image
	if err := s.refuseNode(ctx, s.m); err != nil {
		return err
	}
	return s.startPluginSteps(ctx, api.MachineStepPrepare)
}

func (s step) startBoot(ctx context.Context) error {
	s.enter(api.MachineStepBoot, "waiting for site "+s.m.Site+" to allow the machine to boot")
	return s.refuseNode(ctx, s.m)
}

// awaitRamdisk lets the BMC's command end first, so that it cannot restart the machine during the next step.
func (s step) awaitRamdisk(ctx context.Context) error {
	report, allowed := s.ramdisk()
	if s.op.Command != "" {
		if succeeded, _, err := s.commandResult(ctx); !succeeded {
			return err
		}
		s.op.Message = "waiting for the machine to boot from the network"
	}
	switch {
	case report.Problem != "":
		return blocked("", "the inspection failed: %s", report.Problem)
	case report.Hardware != nil:
		return s.handleHardware(ctx, report)
	case !allowed || s.op.Command != "":
		return nil
	case s.m.BMC == nil:
		s.op.Message = "waiting for the machine; unless it already runs the ramdisk, restart it from the network"
		return nil
	}
	if err := s.refuseNode(ctx, s.m); err != nil {
		return err
	}
	request, err := s.powerRequest(ctx, s.at, s.m, netboot.PowerNetboot, "")
	if err != nil {
		return err
	}
	s.op.Message = "waiting for the BMC to restart the machine"
	return s.send(ctx, command.MachinePower, s.m.Name, request)
}

func (s step) handleHardware(ctx context.Context, report netboot.Machine) error {
	hardware, err := parseHardware(report.Hardware, s.m.MAC)
	if err != nil {
		return blocked("", "malformed inspection: %v", err)
	}
	present := *s.m
	present.Hardware = &hardware
	if err := s.refuseDuplicate(ctx, &present); err != nil {
		return err
	}
	if s.op.Kind == api.OperationInspect {
		s.m.Hardware = &hardware
		if s.m.State == api.MachineRetired {
			return s.finish(ctx, api.MachineRetired)
		}
		return s.finish(ctx, api.MachineInspected)
	}
	if err := s.refuseNode(ctx, s.m); err != nil {
		return err
	}
	s.enter(api.MachineStepErase, "waiting for the machine to write to "+describeDisks(s.op.Disks))
	s.op.Key = report.Key
	err = s.send(ctx, command.MachineErase, s.m.Name, netboot.EraseIn{Target: s.target(), UUID: s.m.Hardware.UUID, Disks: s.op.Disks, Image: s.op.Image})
	if err != nil {
		return err
	}
	s.op.Ordered = true
	s.m.invalidateDisks(func(serial string) bool { return slices.Contains(serialsOf(s.op.Disks), serial) })
	if s.op.Kind == api.OperationInstall {
		if err := s.recordUse(ctx, s.m); err != nil {
			return err
		}
	}
	return s.Events.Publish(ctx, s.tx, extension.Event{Type: "machine.erasing", Tenant: s.m.Tenant, Subject: s.m.resource(), Data: map[string]any{
		"disks": serialsOf(s.op.Disks), "by": s.op.By, "profile": s.op.Profile,
	}})
}

// parseHardware checks a ramdisk's inspection of the machine with the given address.
func parseHardware(text []byte, mac string) (h api.Hardware, _ error) {
	switch err := json.Unmarshal(text, &h); {
	case err != nil:
		return h, err
	case h.Firmware != api.FirmwareBIOS && h.Firmware != api.FirmwareUEFI:
		return h, fmt.Errorf("unknown firmware %.20q", h.Firmware)
	case !slices.ContainsFunc(h.Interfaces, func(each api.HardwareInterface) bool { return each.MAC == mac }):
		return h, fmt.Errorf("it lists no interface with the address %s", mac)
	case slices.ContainsFunc(h.Disks, func(disk api.HardwareDisk) bool { return disk.Size <= 0 }):
		return h, errors.New("it lists a disk without a size")
	}
	return h, nil
}

func (s step) target() netboot.Target {
	return netboot.Target{MAC: s.m.MAC, Operation: s.op.ID, Boot: pki.KeyFingerprint(s.op.Key)}
}

// awaitOrder follows the order of the step erase or configure. Once the ramdisk has it, the command's own fate is irrelevant.
func (s step) awaitOrder(ctx context.Context) error {
	report, _ := s.ramdisk()
	if report.Key != nil && !bytes.Equal(report.Key, s.op.Key) {
		return blocked("", "the machine restarted during the step %s", s.op.Step)
	}
	switch outcome := report.Orders[s.op.Command]; outcome.State {
	case command.StateFailed:
		return blocked("", "%s", outcome.Message)
	case command.StateAccepted:
		if outcome.Done > s.op.Done && outcome.Done <= outcome.Total {
			s.op.Done, s.op.Percent = outcome.Done, int(float64(outcome.Done)/float64(outcome.Total)*100)
			s.op.Deadline = s.Clock.Now().Add(stepTimeouts[s.op.Step])
		}
		return nil
	case command.StateSucceeded:
		return s.finishOrder(ctx)
	}
	_, _, err := s.commandResult(ctx)
	return err
}

func (s step) finishOrder(ctx context.Context) error {
	switch {
	case s.op.Kind == api.OperationErase:
		if err := s.recordErasure(ctx, s.m); err != nil {
			return err
		}
		return s.finish(ctx, api.MachineRetired)
	case s.op.Step == api.MachineStepConfigure:
		s.enter(api.MachineStepJoin, "waiting for the machine to boot from its disk and join; its console shows cloud-init's progress")
		return nil
	}
	s.enter(api.MachineStepConfigure, "waiting for the machine to store its configuration")
	invitation, err := s.invite(ctx, s.tx, s.m, s.op)
	if err != nil {
		return err
	}
	if err := inventory.CordonAtJoin(ctx, s.tx, s.m.Name); err != nil {
		return err
	}
	files, err := json.Marshal(seedFiles(s.m, invitation.CloudInit))
	if err != nil {
		return err
	}
	sealed, err := pki.Seal(s.op.Key, "mesh-seed/1\n"+s.op.ID, files)
	if err != nil {
		return blocked("", "the ramdisk's key is malformed: %v", err)
	}
	return s.send(ctx, command.MachineConfigure, s.m.Name, netboot.ConfigureIn{Target: s.target(), Files: sealed})
}

func (s session) invite(ctx context.Context, tx pgx.Tx, m *machine, op *operation) (api.NodeInviteOut, error) {
	validity := stepTimeouts[api.MachineStepConfigure] + joinTimeout
	return s.PKI.IssueJoinToken(ctx, tx, api.NodeInviteIn{Node: m.Name, Labels: op.Labels, CloudInit: true, ValidSeconds: int(validity.Seconds())}, op.By)
}

func (s step) finish(ctx context.Context, state string) error {
	s.enter(api.MachineStepDone, "")
	s.op.CloudInit = ""
	return s.setState(ctx, s.m, state)
}

// fail ends an operation, and withdraws its command and its join token. The site's next table stops the ramdisk.
func (s session) fail(ctx context.Context, m *machine, reason string) error {
	op, state := m.Operation, m.Operation.Previous
	if op.Command != "" && op.Step != api.MachineStepImage { // other machines may share the image's command
		if err := s.Commands.Cancel(ctx, s.tx, op.Command); err != nil {
			return err
		}
	}
	if op.Step == api.MachineStepConfigure || op.Step == api.MachineStepJoin {
		// An invitation replaces the earlier one. It is refused if the machine has joined, and so used its token.
		if _, err := s.PKI.IssueJoinToken(ctx, s.tx, api.NodeInviteIn{Node: m.Name, ValidSeconds: 1}, op.By); err != nil && asRefusal(err) == nil {
			return err
		}
	}
	switch cordoned, err := s.cordonFailedNode(ctx, m); {
	case err != nil:
		return err
	case cordoned:
		op.Cordoned = true
		state, reason = api.MachineFailed, fmt.Sprintf("%s; node %s is cordoned; to install it again, first run mesh node forget %[2]s", reason, m.Name)
	case op.Ordered:
		state, reason = api.MachineFailed, fmt.Sprintf("%s; the order to erase %s is not repeated", reason, describeDisks(op.Disks))
	}
	op.Step, op.Message, op.Percent, op.CloudInit = api.MachineStepFailed, reason, 0, ""
	return s.setState(ctx, m, state)
}
