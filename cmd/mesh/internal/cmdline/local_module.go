package cmdline

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/internal/input"
	"github.com/mesh-control/mesh/internal/textfile"
)

// LocalModule is the module whose directory contains the working directory. It is zero if there is none.
type LocalModule struct{ Name, File string }

// FindLocalModule reads the nearest module.json, in the working directory or above it within the same git repository.
func FindLocalModule() (LocalModule, error) {
	const maxFileSize = 4 << 20
	dir, err := os.Getwd()
	if err != nil {
		return LocalModule{}, fmt.Errorf("find the module of the working directory: %w", err)
	}
	for ; ; dir = filepath.Dir(dir) {
		file := filepath.Join(dir, "module.json")
		data, err := input.ReadFile(file, maxFileSize)
		if !errors.Is(err, fs.ErrNotExist) {
			var module struct{ Name string }
			if err != nil || json.Unmarshal(textfile.ToUTF8(data), &module) != nil || module.Name == "" {
				return LocalModule{}, cli.UsageError("cannot read a module's name from %s; name the module, or run mesh module check %s", file, dir)
			}
			return LocalModule{Name: module.Name, File: file}, nil
		}
		if _, err := os.Lstat(filepath.Join(dir, ".git")); err == nil || dir == filepath.Dir(dir) {
			return LocalModule{}, nil
		}
	}
}

// AnnounceLocalModule reports that the command uses the module of the working directory.
func AnnounceLocalModule(a *cli.App, local LocalModule) {
	fmt.Fprintf(a.Stderr, "using the module %s from %s\n", local.Name, local.File)
}

// destructiveCommands never default to the local module: an empty variable in a script must not delete or replace data.
var destructiveCommands = []string{"mesh rm", "mesh secret rm", "mesh route unprotect", "mesh database drop", "mesh backup restore", "mesh backup erase"}

// DefaultToLocalModule lets each command whose first argument is a module omit it inside a module's directory. The name is
// inserted only into arguments that could not have worked without it.
func DefaultToLocalModule(a *cli.App, command *cobra.Command) {
	for _, child := range command.Commands() {
		DefaultToLocalModule(a, child)
	}
	first := ParseSynopsis(command).PlaceholdersAt(0)
	takesModule := slices.Contains(first, "MODULE") || slices.Contains(first, "MODULE[/RESOURCE]")
	check, run := command.Args, command.RunE
	if !takesModule || check == nil || run == nil || slices.Contains(destructiveCommands, command.CommandPath()) {
		return
	}
	var local LocalModule // set if the name is inserted
	command.Args = func(cmd *cobra.Command, args []string) error {
		refusal := check(cmd, args)
		startsWithValue := len(first) == 1 && len(args) > 0 && !MayNameModule(args[0])
		if (refusal == nil && !startsWithValue) || cmd.Flags().Changed("sandbox") {
			return refusal
		}
		found, err := FindLocalModule()
		namesIt := len(args) > 0 && args[0] == found.Name
		switch {
		case err != nil && len(args) == 0:
			return err
		case found.Name == "" || namesIt || suggestArgs(cmd, args) != "":
			return refusal
		}
		if cmd.ArgsLenAtDash() == 0 { // only parsing moves the position of --
			if err := cmd.Flags().Parse(append([]string{found.Name, "--"}, args...)); err != nil {
				return err
			}
		}
		if check(cmd, append([]string{found.Name}, args...)) != nil {
			return refusal
		}
		local = found
		return nil
	}
	command.RunE = func(cmd *cobra.Command, args []string) error {
		if local.Name != "" {
			AnnounceLocalModule(a, local)
			args = append([]string{local.Name}, args...)
		}
		return run(cmd, args)
	}
}

// MayNameModule reports whether an argument can be MODULE or MODULE/RESOURCE, unlike KEY=VALUE, a host name or a port pair.
func MayNameModule(arg string) bool {
	module, _, _ := strings.Cut(arg, "/")
	return !strings.ContainsAny(module, "=.:")
}
