package cmdline

import (
	"errors"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/schema"
)

// AddRequiredNodeFlag adds a --node flag that must be given exactly once.
func AddRequiredNodeFlag(command *cobra.Command, node *string) {
	AddSingleNodeFlag(command, node, "name of the node (required)")
	requireNodeFlag(command, func() bool { return *node != "" })
}

// AddRequiredNodesFlag adds a --node flag that must be given at least once.
func AddRequiredNodesFlag(command *cobra.Command, nodes *[]string) {
	command.Flags().StringArrayVar(nodes, "node", nil, "name of the node (required); may be repeated")
	requireNodeFlag(command, func() bool { return len(*nodes) > 0 && !slices.Contains(*nodes, "") })
}

func requireNodeFlag(command *cobra.Command, given func() bool) {
	check := command.Args
	command.Args = func(cmd *cobra.Command, args []string) error {
		if !given() {
			return errors.New("--node is missing")
		}
		return check(cmd, args)
	}
}

// AddSingleNodeFlag adds a --node flag that rejects a second value instead of overwriting the first.
func AddSingleNodeFlag(command *cobra.Command, node *string, help string) {
	command.Flags().Var((*singleNodeValue)(node), "node", help)
}

type singleNodeValue string

func (n *singleNodeValue) String() string { return string(*n) }

func (n *singleNodeValue) Type() string { return "string" }

func (n *singleNodeValue) Set(name string) error {
	if *n != "" && string(*n) != name { // shell completion parses the flags twice
		return errors.New("this command accepts only one node")
	}
	*n = singleNodeValue(name)
	return nil
}

// ParseNameValuePairs parses the NAME=VALUE arguments of a repeated flag.
func ParseNameValuePairs(flag string, texts []string) (map[string]string, error) {
	if len(texts) == 0 {
		return nil, nil
	}
	values := map[string]string{}
	for _, text := range texts {
		key, value, ok := strings.Cut(text, "=")
		if !ok || key == "" {
			return nil, cli.UsageError("%s %s: expected NAME=VALUE", flag, text)
		}
		values[key] = value
	}
	return values, nil
}

// AddRelocateFlag adds --relocate-stateful, which is required to give a stateful module another node.
func AddRelocateFlag(command *cobra.Command, value *bool) {
	command.Flags().BoolVar(value, "relocate-stateful", false,
		"let modules with persistent data or a generated secret start on another node, WITHOUT that data")
}

// AddShareFlag adds --share, which fills owners.
func AddShareFlag(command *cobra.Command, owners *map[string]string) {
	command.Flags().StringToStringVar(owners, "share", nil,
		"use another module's database on all nodes, as `PROVISION=MODULE`; PROVISION= returns to the module's own")
}

// AddNoBackupFlag adds --no-backup to a command.
func AddNoBackupFlag(command *cobra.Command, value *bool) {
	command.Flags().BoolVar(value, "no-backup", false, "write no restore point, so the change to the data cannot be undone")
}

// HostNameArgument returns a host name in the form that the controller stores.
func HostNameArgument(name string) string { return strings.ToLower(schema.ASCIIHostName(name)) }

// AppFlagHelp is the help of --app.
const AppFlagHelp = `what to build: a workspace member's directory, a Dockerfile, a file such as package.json, or "." for the source beside a Compose file`
