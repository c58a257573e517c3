package main

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

const machineBatchHelp = `

With several machines, write each disk as --erase MACHINE=SERIAL. They form a batch, which another
operator must approve. The command waits without a limit unless you pass --timeout. Interrupting it
does not stop the operation; 'mesh machine cancel' does.`

func (a *app) machineInspectCommand() *cobra.Command {
	return &cobra.Command{
		Use:     "inspect MACHINE",
		Short:   "Restart a machine from the network, and list its hardware without writing to it",
		Example: "  mesh machine inspect r1",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			all, err := a.runMachineOperations(cmd, func(ctx context.Context, client api.Caller) (api.MachineListOut, error) {
				in := api.MachineInspectIn{Name: args[0]}
				m, err := api.MachineInspect.Do(ctx, client, in)
				if api.HasCode(err, api.CodeConflict) {
					fmt.Fprintln(a.stderr, firstLine(err.Error()))
					if err = a.confirm(ctx, "restart it anyway?"); err == nil {
						in.Confirm = true
						m, err = api.MachineInspect.Do(ctx, client, in)
					}
				}
				return api.MachineListOut{Machines: []api.BareMachine{m}}, err
			})
			if err != nil {
				return err
			}
			return a.printResult(all.Machines[0], func() { a.printMachine(all.Machines[0]) })
		},
	}
}

func (a *app) machineInstallCommand() *cobra.Command {
	var in api.MachineInstallIn
	var erase []string
	command := &cobra.Command{
		Use:     "install MACHINE...",
		Short:   "Install a profile's system on a disk, and wait until the machine is a node",
		Long:    "Overwrite a disk with a profile's system, and wait until the machine is a node." + machineBatchHelp,
		Example: "  mesh machine install r1 --profile fleet/worker --erase DISK-A",
		Args:    cobra.MinimumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			if in.Profile == "" || len(erase) == 0 {
				return usageError("--profile and --erase are required; mesh machine show %s lists the serial numbers", args[0])
			}
			if in.Machines, err = parseMachineDisks(args, erase); err != nil {
				return err
			}
			return a.runAndPrintMachineOperations(cmd, func(ctx context.Context, client api.Caller) (api.MachineListOut, error) {
				return api.MachineInstall.Do(ctx, client, in)
			})
		},
	}
	command.Flags().StringVar(&in.Profile, "profile", "", "system to install, as MODULE/PROFILE")
	command.Flags().StringArrayVar(&erase, "erase", nil, "serial number of the disk to overwrite")
	command.Flags().StringVar(&in.Reason, "reason", "", "explanation for the operator who approves a batch")
	return command
}

func (a *app) machineRetireCommand() *cobra.Command {
	var in api.MachineRetireIn
	var erase []string
	command := &cobra.Command{
		Use:     "retire MACHINE...",
		Short:   "Stop using a machine, and optionally fill disks with zeros",
		Long:    "Take a machine out of use, and fill the disks that --erase names with zeros." + machineBatchHelp,
		Example: "  mesh machine retire r1 --erase DISK-A --erase DISK-B",
		Args:    cobra.MinimumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			if in.Machines, err = parseMachineDisks(args, erase); err != nil {
				return err
			}
			return a.runAndPrintMachineOperations(cmd, func(ctx context.Context, client api.Caller) (api.MachineListOut, error) {
				return api.MachineRetire.Do(ctx, client, in)
			})
		},
	}
	command.Flags().StringArrayVar(&erase, "erase", nil, "serial number of a disk to fill with zeros; repeatable")
	command.Flags().StringVar(&in.Reason, "reason", "", "explanation for the operator who approves a batch")
	return command
}

// parseMachineDisks assigns the values of --erase to the machines.
func parseMachineDisks(names, erase []string) ([]api.MachineDisks, error) {
	machines := make([]api.MachineDisks, len(names))
	for i, name := range names {
		machines[i].Name = name
	}
	for _, value := range erase {
		name, serial, qualified := strings.Cut(value, "=")
		switch i := slices.Index(names, name); {
		case qualified && i >= 0:
			machines[i].Erase = append(machines[i].Erase, serial)
		case len(names) == 1:
			machines[0].Erase = append(machines[0].Erase, value)
		default:
			return nil, usageError("--erase %s: with several machines, write MACHINE=SERIAL, for one of %s", value, strings.Join(names, ", "))
		}
	}
	return machines, nil
}

type machineRequest func(context.Context, api.Caller) (api.MachineListOut, error)

func (a *app) runAndPrintMachineOperations(cmd *cobra.Command, start machineRequest) error {
	all, err := a.runMachineOperations(cmd, start)
	if err != nil {
		return err
	}
	return a.printResult(all, func() {
		for _, m := range all.Machines {
			fmt.Fprintf(a.stdout, "%s is %s\n", m.Name, m.State)
		}
	})
}

// runMachineOperations prints progress until all operations have ended, and fails if one has. Each step has its own timeout.
func (a *app) runMachineOperations(cmd *cobra.Command, start machineRequest) (all api.MachineListOut, err error) {
	if !cmd.Flags().Changed("timeout") {
		a.timeout = 365 * 24 * time.Hour
	}
	err = a.withClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
		if all, err = start(ctx, client); err != nil {
			return err
		}
		printed := map[string]string{}
		for a.printMachineProgress(all.Machines, printed) {
			if err := a.refreshMachines(ctx, client, all.Machines); err != nil {
				a.printError("the operation may still be running", "mesh machine ls shows it, and mesh machine cancel stops it")
				return err
			}
		}
		var failed []string
		for _, m := range all.Machines {
			printOperationDetails(a.stderr, m)
			if m.Operation != nil && m.Operation.Step == api.MachineStepFailed {
				failed = append(failed, m.Name+": "+m.Operation.Message)
			}
		}
		if failed != nil {
			return &exitError{code: exitFailed, message: strings.Join(failed, "\n")}
		}
		return nil
	})
	return all, err
}

func isMachineBusy(m api.BareMachine) bool { return m.Operation != nil && !m.Operation.Ended() }

// printMachineProgress prints the changes, and reports whether an operation is still in progress.
func (a *app) printMachineProgress(machines []api.BareMachine, printed map[string]string) (busy bool) {
	for _, m := range machines {
		if !isMachineBusy(m) {
			continue
		}
		busy = true
		if line := describeMachineStep(*m.Operation); m.Operation.Message != "" && line != printed[m.Name] {
			printed[m.Name] = line
			fmt.Fprintf(a.stderr, "%s: %s\n", m.Name, line)
		}
	}
	return busy
}

func (a *app) refreshMachines(ctx context.Context, client api.Caller, machines []api.BareMachine) error {
	if !backoff.Sleep(ctx, time.Second) {
		return ctx.Err()
	}
	for i, m := range machines {
		if !isMachineBusy(m) {
			continue
		}
		err := a.retryWhileUnavailable(ctx, func() (err error) {
			machines[i], err = api.MachineShow.Do(ctx, client, api.MachineRef{Name: m.Name})
			return err
		})
		if err != nil {
			return err
		}
		if now := machines[i].Operation; now == nil || now.ID != m.Operation.ID {
			return fmt.Errorf("the result for machine %s is unknown: another request has replaced its operation", m.Name)
		}
	}
	return nil
}

func describeMachineStep(op api.MachineOperation) string {
	if op.Percent > 0 {
		return fmt.Sprintf("%s: %s, %d%%", op.Step, op.Message, op.Percent)
	}
	return strings.TrimSuffix(op.Step+": "+op.Message, ": ")
}
