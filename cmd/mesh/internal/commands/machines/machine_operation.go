package machines

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

const machineBatchHelp = `

With several machines, write each disk as --erase MACHINE=SERIAL. They form a batch, which another
operator must approve. The command waits without a limit unless you pass --timeout. Interrupting it
does not stop the operation; 'mesh machine cancel' does.`

func machineInspectCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:     "inspect MACHINE",
		Short:   "Restart a machine from the network, and list its hardware without writing to it",
		Example: "  mesh machine inspect r1",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			all, err := runMachineOperations(a, cmd, func(ctx context.Context, client api.Caller) (api.MachineListOut, error) {
				in := api.MachineInspectIn{Name: args[0]}
				m, err := api.MachineInspect.Do(ctx, client, in)
				if api.HasCode(err, api.CodeConflict) {
					fmt.Fprintln(a.Stderr, cli.FirstLine(err.Error()))
					if err = a.Confirm(ctx, "restart it anyway?"); err == nil {
						in.Confirm = true
						m, err = api.MachineInspect.Do(ctx, client, in)
					}
				}
				return api.MachineListOut{Machines: []api.BareMachine{m}}, err
			})
			if err != nil {
				return err
			}
			return a.PrintResult(all.Machines[0], func() { printMachine(a, all.Machines[0]) })
		},
	}
}

func machineInstallCommand(a *cli.App) *cobra.Command {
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
				return cli.UsageError("--profile and --erase are required; mesh machine show %s lists the serial numbers", args[0])
			}
			if in.Machines, err = parseMachineDisks(args, erase); err != nil {
				return err
			}
			return runAndPrintMachineOperations(a, cmd, func(ctx context.Context, client api.Caller) (api.MachineListOut, error) {
				return api.MachineInstall.Do(ctx, client, in)
			})
		},
	}
	command.Flags().StringVar(&in.Profile, "profile", "", "system to install, as MODULE/PROFILE")
	command.Flags().StringArrayVar(&erase, "erase", nil, "serial number of the disk to overwrite")
	command.Flags().StringVar(&in.Reason, "reason", "", "explanation for the operator who approves a batch")
	return command
}

func machineRetireCommand(a *cli.App) *cobra.Command {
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
			return runAndPrintMachineOperations(a, cmd, func(ctx context.Context, client api.Caller) (api.MachineListOut, error) {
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
			return nil, cli.UsageError("--erase %s: with several machines, write MACHINE=SERIAL, for one of %s", value, strings.Join(names, ", "))
		}
	}
	return machines, nil
}

type machineRequest func(context.Context, api.Caller) (api.MachineListOut, error)

func runAndPrintMachineOperations(a *cli.App, cmd *cobra.Command, start machineRequest) error {
	all, err := runMachineOperations(a, cmd, start)
	if err != nil {
		return err
	}
	return a.PrintResult(all, func() {
		for _, m := range all.Machines {
			fmt.Fprintf(a.Stdout, "%s is %s\n", m.Name, m.State)
		}
	})
}

// runMachineOperations prints progress until all operations have ended, and fails if one has. Each step has its own timeout.
func runMachineOperations(a *cli.App, cmd *cobra.Command, start machineRequest) (all api.MachineListOut, err error) {
	if !cmd.Flags().Changed("timeout") {
		a.Timeout = 365 * 24 * time.Hour
	}
	err = a.WithClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
		if all, err = start(ctx, client); err != nil {
			return err
		}
		printed := map[string]string{}
		for printMachineProgress(a, all.Machines, printed) {
			if err := refreshMachines(ctx, a, client, all.Machines); err != nil {
				a.PrintError("the operation may still be running", "mesh machine ls shows it, and mesh machine cancel stops it")
				return err
			}
		}
		var failed []string
		for _, m := range all.Machines {
			printOperationDetails(a.Stderr, m)
			if m.Operation != nil && m.Operation.Step == api.MachineStepFailed {
				failed = append(failed, m.Name+": "+m.Operation.Message)
			}
		}
		if failed != nil {
			return &cli.ExitError{Code: cli.ExitFailed, Message: strings.Join(failed, "\n")}
		}
		return nil
	})
	return all, err
}

func isMachineBusy(m api.BareMachine) bool { return m.Operation != nil && !m.Operation.Ended() }

// printMachineProgress prints the changes, and reports whether an operation is still in progress.
func printMachineProgress(a *cli.App, machines []api.BareMachine, printed map[string]string) (busy bool) {
	for _, m := range machines {
		if !isMachineBusy(m) {
			continue
		}
		busy = true
		if line := describeMachineStep(*m.Operation); m.Operation.Message != "" && line != printed[m.Name] {
			printed[m.Name] = line
			fmt.Fprintf(a.Stderr, "%s: %s\n", m.Name, line)
		}
	}
	return busy
}

func refreshMachines(ctx context.Context, a *cli.App, client api.Caller, machines []api.BareMachine) error {
	if !backoff.Sleep(ctx, time.Second) {
		return ctx.Err()
	}
	for i, m := range machines {
		if !isMachineBusy(m) {
			continue
		}
		err := a.RetryWhileUnavailable(ctx, func() (err error) {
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
