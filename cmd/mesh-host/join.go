package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/host"
	"github.com/mesh-control/mesh/reconcile/host/join"
	"github.com/mesh-control/mesh/schema"
)

func (o *options) joinCommand() *cobra.Command {
	command := &cobra.Command{
		Use:   "join [--token-file FILE | TOKEN]",
		Short: "Join this machine to a mesh with a token from 'mesh node invite'",
		Long: "Join this machine to a mesh with a token from 'mesh node invite', and start its host. To resume an\n" +
			"interrupted join, run the command again.\n\n" +
			"The token is read from --token-file, or else from $" + tokenVariable + ". It can also be passed as an\n" +
			"argument, but every user of the machine can then see it while the command runs.",
		Example: "  mesh-host join --token-file token.txt --address 10.0.0.6",
		Args:    cobra.MaximumNArgs(1),
		RunE:    o.joinMesh,
	}
	command.Flags().StringVar(&o.tokenFile, "token-file", "", "file with the join token; use - to read one line from standard input")
	command.Flags().StringVar(&o.address, "address", "",
		"IP address at which other machines reach this one (default: the address used to reach the controller)")
	command.Flags().StringVar(&o.publicAddress, "public-address", "", "IP address or host name that 1:1 NAT maps to this machine, for nodes in other networks")
	command.Flags().StringVar(&o.engine, "engine", "",
		"container engine socket, such as unix:///run/docker.sock, or \"none\" to run without containers (default: detect Docker or Podman)")
	return command
}

func (o *options) joinMesh(cmd *cobra.Command, args []string) error {
	out := cmd.OutOrStdout()
	text, err := o.readJoinToken(cmd.InOrStdin(), args)
	if err != nil {
		return err
	}
	token, err := api.ParseJoinToken(text)
	if err != nil {
		return err
	}
	fmt.Fprintf(out, "joining mesh %s at %s as node %s\n", token.Mesh, token.URL, token.Node)
	joined, err := join.Join(cmd.Context(), token, join.Machine{
		Layout: o.layout(), Config: o.configFile(), Address: o.address, PublicAddress: o.publicAddress, Engine: o.engine,
	})
	if errors.Is(err, fs.ErrPermission) {
		return fmt.Errorf("%w; run mesh-host join as root, or set --root to a directory that you own", err)
	}
	if err != nil {
		return err
	}
	defer joined.Close()
	fmt.Fprintf(out, "%s registered this machine as node %s at %s\n", token.Mesh, token.Node, joined.Config.Address)
	if joined.PublicAddress != "" {
		fmt.Fprintln(out, "its public address is", joined.PublicAddress)
	}
	for warning := range strings.Lines(joined.Warnings) {
		fmt.Fprintln(cmd.ErrOrStderr(), "warning:", strings.TrimSpace(warning))
	}
	err = o.startJoinedHost(cmd, joined)
	if warning := joined.CheckServerPorts(cmd.Context()); warning != "" { // it may explain err
		fmt.Fprintln(cmd.ErrOrStderr(), "warning:", warning)
	}
	if err != nil {
		return err
	}
	fmt.Fprintln(out, "the controller is receiving this node's reports; use mesh assign MODULE --node "+token.Node+" to assign a module")
	return nil
}

// tokenVariable is the environment variable that can hold the join token.
const tokenVariable = "MESH_JOIN_TOKEN"

// readJoinToken returns the token from the argument, --token-file or the environment.
func (o *options) readJoinToken(stdin io.Reader, args []string) (text string, err error) {
	switch {
	case len(args) > 0 && o.tokenFile != "":
		return "", errors.New("join: the token is given twice, as an argument and by --token-file")
	case len(args) > 0:
		return args[0], nil
	case o.tokenFile == "-":
		// Read only one line, so that a user who pastes the token need not send EOF.
		if text, err = bufio.NewReader(stdin).ReadString('\n'); errors.Is(err, io.EOF) {
			err = nil
		}
	case o.tokenFile != "":
		var data []byte
		data, err = os.ReadFile(o.tokenFile)
		text = string(data)
	default:
		text = os.Getenv(tokenVariable)
		err = os.Unsetenv(tokenVariable) // do not pass the token on to the host process
	}
	if err != nil {
		return "", fmt.Errorf("join: read the token: %w", err)
	}
	if strings.TrimSpace(text) == "" {
		return "", errors.New("join: there is no token; paste the whole line that mesh node invite printed, or use --token-file")
	}
	return text, nil
}

// serviceRestartTimeout is how long to wait for a service manager to restart the stopped host.
const serviceRestartTimeout = 5 * time.Second

// startJoinedHost restarts the host with its new configuration and waits until the controller receives a
// report. A host that already runs with that configuration is left alone.
func (o *options) startJoinedHost(cmd *cobra.Command, joined *join.Joined) error {
	var report schema.Report
	running := host.CallControlSocket(cmd.Context(), o.layout(), http.MethodGet, "/status", nil, &report) == nil
	if running && !joined.Changed && !joined.Heard.IsZero() {
		return nil
	}
	if _, err := o.stopHostProcess(cmd.Context()); err != nil {
		return err
	}
	if err := o.startDetached(cmd); err != nil {
		// The start may have failed because a service manager had already restarted the host. Ignore the
		// error if a host is running.
		waiting, cancel := context.WithTimeout(cmd.Context(), serviceRestartTimeout)
		defer cancel()
		if host.WaitRunning(waiting, o.layout()) != nil {
			return err
		}
	}
	return joined.WaitForFirstReport(cmd.Context())
}
