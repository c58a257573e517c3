package machines

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/cmd/mesh/internal/workload"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

func bareMetalCommands(a *cli.App) []*cobra.Command {
	root := &cobra.Command{Use: "machine", Short: "Install bare-metal machines from the network, and control their power"}
	root.AddCommand(machineAddCommand(a), machineInspectCommand(a), machineInstallCommand(a), machineRetireCommand(a), machinePowerCommand(a),
		&cobra.Command{
			Use: "ls", Short: "List the machines, including unknown ones that tried to boot", Example: "  mesh machine ls", Args: cobra.NoArgs,
			RunE: func(cmd *cobra.Command, _ []string) error {
				return cli.CallAndPrint(a, cmd, api.MachineList, api.None{}, func(out api.MachineListOut) { printMachines(a.Stdout, out.Machines) })
			},
		},
		&cobra.Command{
			Use: "show MACHINE", Short: "Show a machine and the result of its last inspection", Example: "  mesh machine show r1", Args: cobra.ExactArgs(1),
			RunE: func(cmd *cobra.Command, args []string) error {
				return cli.CallAndPrint(a, cmd, api.MachineShow, api.MachineRef{Name: args[0]}, func(m api.BareMachine) { printMachine(a, m) })
			},
		},
		&cobra.Command{
			Use: "cancel MACHINE", Short: "Stop a machine's inspection, installation or erasure", Example: "  mesh machine cancel r1", Args: cobra.ExactArgs(1),
			RunE: func(cmd *cobra.Command, args []string) error {
				return cli.CallAndPrint(a, cmd, api.MachineCancel, api.MachineRef{Name: args[0]}, func(m api.BareMachine) {
					fmt.Fprintf(a.Stdout, "%s is %s: %s\n", m.Name, m.State, m.Operation.Message)
				})
			},
		},
		&cobra.Command{
			Use: "rm MACHINE", Short: "Remove a retired machine and its BMC's password", Example: "  mesh machine rm r1", Args: cobra.ExactArgs(1),
			RunE: func(cmd *cobra.Command, args []string) error {
				return cli.CallAndPrint(a, cmd, api.MachineRemove, api.MachineRef{Name: args[0]}, func(api.None) { fmt.Fprintln(a.Stdout, "removed", args[0]) })
			},
		})
	return []*cobra.Command{root}
}

func machineAddCommand(a *cli.App) *cobra.Command {
	var in api.MachineAddIn
	var credentialsFile string
	command := &cobra.Command{
		Use:   "add MACHINE",
		Short: "Add a machine, or replace its site, tenant and BMC",
		Long: `Add a machine, or replace its site, tenant and BMC. Nothing happens to the machine yet.
Its name is also its name as a node. Without --bmc, you restart the machine yourself when Mesh asks.`,
		Example: "  mesh machine add r1 --site n1 --mac 52:54:00:00:00:01 --bmc redfish://192.0.2.7 --bmc-credentials-file bmc.env",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			switch in.Name = args[0]; {
			case in.Site == "" || in.MAC == "":
				return cli.UsageError("--site and --mac are required; mesh machine ls shows them for a machine that tried to boot")
			case (in.BMC == "") != (credentialsFile == ""):
				return cli.UsageError("--bmc and --bmc-credentials-file must be used together")
			case credentialsFile != "":
				text, err := a.ReadSmallFile(cmd.Context(), credentialsFile)
				if err == nil {
					in.BMCUser, in.BMCPassword, err = parseBMCCredentials(string(text))
				}
				if err != nil {
					return cli.UsageError("--bmc-credentials-file %s: %v", credentialsFile, err)
				}
			}
			return cli.CallAndPrint(a, cmd, api.MachineAdd, in, func(m api.BareMachine) {
				fmt.Fprintf(a.Stdout, "%s is %s\n", m.Name, m.State)
				if m.State == api.MachineAdded {
					fmt.Fprintln(a.Stdout, "next: mesh machine inspect", m.Name)
				}
			})
		},
	}
	flags := command.Flags()
	flags.StringVar(&in.Site, "site", "", "node with the module mesh-netboot, on the machine's network")
	flags.StringVar(&in.MAC, "mac", "", "MAC address of the interface that boots from the network")
	flags.StringVar(&in.Tenant, "tenant", "", "tenant that uses the machine")
	flags.StringVar(&in.BMC, "bmc", "", "management controller, as redfish://HOST[:PORT][/SYSTEM-PATH] or ipmi://HOST[:PORT]")
	flags.StringVar(&credentialsFile, "bmc-credentials-file", "", "file with the lines BMC_USER=USER and BMC_PASSWORD=PASSWORD, without quotes")
	flags.StringVar(&in.BMCFingerprint, "bmc-fingerprint", "", "trust only this Redfish certificate, as sha256:HEX (default: the public CAs)")
	return command
}

// parseBMCCredentials takes the values literally. Its errors never quote the file.
func parseBMCCredentials(text string) (user, password string, _ error) {
	for i, line := range strings.Split(text, "\n") {
		switch name, value, _ := strings.Cut(strings.TrimSuffix(line, "\r"), "="); {
		case name == "BMC_USER":
			user = value
		case name == "BMC_PASSWORD":
			password = value
		case strings.TrimSpace(line) != "" && !strings.HasPrefix(line, "#"):
			return "", "", fmt.Errorf("line %d must start with BMC_USER= or BMC_PASSWORD=", i+1)
		}
	}
	if user == "" || password == "" {
		return "", "", errors.New("it must set BMC_USER and BMC_PASSWORD")
	}
	return user, password, nil
}

func machinePowerCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:     "power MACHINE on|off|cycle|status",
		Short:   "Read or change a machine's power state through its BMC",
		Long:    "Read or change a machine's power state through its BMC. 'off' and 'cycle' cut the power without a\nshutdown, so for a node they need confirmation.",
		Example: "  mesh machine power r1 status",
		Args:    cobra.ExactArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.WithClient(cmd, func(ctx context.Context, client *apiclient.Client) error {
				in := api.MachinePowerIn{Name: args[0], Action: args[1]}
				sent, err := api.MachineSetPower.Do(ctx, client, in)
				if api.HasCode(err, api.CodeConflict) {
					fmt.Fprintln(a.Stderr, cli.FirstLine(err.Error()))
					if err = a.Confirm(ctx, "cut its power?"); err == nil {
						in.Confirm = true
						sent, err = api.MachineSetPower.Do(ctx, client, in)
					}
				}
				if err != nil {
					return err
				}
				var ended api.Command
				var power api.MachinePower
				if err := workload.AwaitCommands(ctx, a, client, sent, func(c api.Command) { ended = c }); err != nil {
					return err
				}
				if err := cmp.Or(workload.CommandError(ended), workload.DecodeCommandResult(ended, &power)); err != nil {
					return err
				}
				return a.PrintResult(power, func() { fmt.Fprintf(a.Stdout, "%s is %s\n", in.Name, power.Power) })
			})
		},
	}
}

func printMachines(w io.Writer, machines []api.BareMachine) {
	rows := [][]string{}
	for _, m := range machines {
		var operation string
		if op := m.Operation; op != nil && op.Step != api.MachineStepDone {
			operation = op.Kind + ": " + describeMachineStep(*op)
		}
		rows = append(rows, []string{cli.OrDash(m.Name), m.State, m.Site, m.MAC, cli.OrDash(m.Firmware), cli.OrDash(m.Tenant), cli.TimeAgo(m.Since), cli.OrDash(operation)})
	}
	cli.PrintTable(w, "no machines; one appears when it tries to boot from a site's network",
		[]string{"MACHINE", "STATE", "SITE", "MAC", "FIRMWARE", "TENANT", "SINCE", "OPERATION"}, rows)
}

func printOperationDetails(w io.Writer, m api.BareMachine) {
	if m.Operation == nil {
		return
	}
	if m.Operation.Warning != "" {
		fmt.Fprintf(w, "%s: warning: %s\n", m.Name, m.Operation.Warning)
	}
	if m.Operation.Output != "" {
		fmt.Fprintf(w, "%s: cloud-init's last output:\n  %s\n", m.Name, strings.ReplaceAll(m.Operation.Output, "\n", "\n  "))
	}
}

func printMachine(a *cli.App, m api.BareMachine) {
	printMachines(a.Stdout, []api.BareMachine{m})
	printOperationDetails(a.Stdout, m)
	fmt.Fprintf(a.Stdout, "\nBMC:     %s\n", cli.OrDash(m.BMC))
	h := m.Hardware
	if h == nil {
		fmt.Fprintln(a.Stdout, "not inspected yet: mesh machine inspect", m.Name)
		return
	}
	fmt.Fprintf(a.Stdout, "Model:   %s\nUUID:    %s\nCPUs:    %d, %s\nMemory:  %s\n\n",
		cli.OrDash(h.Model), cli.OrDash(h.UUID), h.CPUs, h.CPU, cli.FormatBinaryBytes(h.Memory))
	var interfaces, disks [][]string
	for _, each := range h.Interfaces {
		interfaces = append(interfaces, []string{each.Name, each.MAC})
	}
	for _, disk := range h.Disks {
		content := "has data"
		if disk.Head == "" {
			content = "unknown"
		} else if disk.Blank {
			content = "zeros"
		}
		disks = append(disks, []string{cli.OrDash(disk.Serial), cli.FormatBinaryBytes(disk.Size), cli.OrDash(disk.Model), disk.Name, content})
	}
	cli.PrintTable(a.Stdout, "no interfaces", []string{"INTERFACE", "MAC"}, interfaces)
	fmt.Fprintln(a.Stdout)
	cli.PrintTable(a.Stdout, "no disks", []string{"SERIAL", "SIZE", "MODEL", "DEVICE", "FIRST MIB"}, disks)
}
