package main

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

	"github.com/mesh-control/mesh/internal/input"
)

// localModule is the module whose directory contains the working directory. It is zero if there is none.
type localModule struct{ name, file string }

// findLocalModule reads the nearest module.json, in the working directory or above it within the same git repository.
func findLocalModule() (localModule, error) {
	const maxFileSize = 4 << 20
	dir, err := os.Getwd()
	if err != nil {
		return localModule{}, fmt.Errorf("find the module of the working directory: %w", err)
	}
	for ; ; dir = filepath.Dir(dir) {
		file := filepath.Join(dir, "module.json")
		data, err := input.ReadFile(file, maxFileSize)
		if !errors.Is(err, fs.ErrNotExist) {
			var module struct{ Name string }
			if err != nil || json.Unmarshal(data, &module) != nil || module.Name == "" {
				return localModule{}, usageError("cannot read a module's name from %s; name the module, or run mesh module check %s", file, dir)
			}
			return localModule{name: module.Name, file: file}, nil
		}
		if _, err := os.Lstat(filepath.Join(dir, ".git")); err == nil || dir == filepath.Dir(dir) {
			return localModule{}, nil
		}
	}
}

func (a *app) announceLocalModule(local localModule) {
	fmt.Fprintf(a.stderr, "using the module %s from %s\n", local.name, local.file)
}

// destructiveCommands never default to the local module: an empty variable in a script must not delete or replace data.
var destructiveCommands = []string{"mesh rm", "mesh secret rm", "mesh route unprotect", "mesh database drop", "mesh backup restore", "mesh backup erase"}

// defaultToLocalModule lets each command whose first argument is a module omit it inside a module's directory. The name is
// inserted only into arguments that could not have worked without it.
func (a *app) defaultToLocalModule(command *cobra.Command) {
	for _, child := range command.Commands() {
		a.defaultToLocalModule(child)
	}
	first := parseSynopsis(command).placeholdersAt(0)
	takesModule := slices.Contains(first, "MODULE") || slices.Contains(first, "MODULE[/RESOURCE]")
	check, run := command.Args, command.RunE
	if !takesModule || check == nil || run == nil || slices.Contains(destructiveCommands, command.CommandPath()) {
		return
	}
	var local localModule // set if the name is inserted
	command.Args = func(cmd *cobra.Command, args []string) error {
		refusal := check(cmd, args)
		startsWithValue := len(first) == 1 && len(args) > 0 && !mayNameModule(args[0])
		if (refusal == nil && !startsWithValue) || cmd.Flags().Changed("sandbox") {
			return refusal
		}
		found, err := findLocalModule()
		namesIt := len(args) > 0 && args[0] == found.name
		switch {
		case err != nil && len(args) == 0:
			return err
		case found.name == "" || namesIt || suggestArgs(cmd, args) != "":
			return refusal
		}
		if cmd.ArgsLenAtDash() == 0 { // only parsing moves the position of --
			if err := cmd.Flags().Parse(append([]string{found.name, "--"}, args...)); err != nil {
				return err
			}
		}
		if check(cmd, append([]string{found.name}, args...)) != nil {
			return refusal
		}
		local = found
		return nil
	}
	command.RunE = func(cmd *cobra.Command, args []string) error {
		if local.name != "" {
			a.announceLocalModule(local)
			args = append([]string{local.name}, args...)
		}
		return run(cmd, args)
	}
}

// mayNameModule reports whether an argument can be MODULE or MODULE/RESOURCE, unlike KEY=VALUE, a host name or a port pair.
func mayNameModule(arg string) bool {
	module, _, _ := strings.Cut(arg, "/")
	return !strings.ContainsAny(module, "=.:")
}
