package main

import (
	"io/fs"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/testenv"
)

func TestDocsUseExistingCommandsAndFlags(t *testing.T) {
	t.Parallel()
	checked := 0
	err := filepath.WalkDir("../../docs", func(path string, entry fs.DirEntry, err error) error {
		if err != nil || filepath.Ext(path) != ".md" {
			return err
		}
		blocks, err := testenv.CodeBlocks(path)
		if err != nil {
			return err
		}
		for line := range strings.Lines(strings.Join(blocks, "")) {
			typed := strings.TrimPrefix(strings.TrimSpace(line), "$ ")
			if !strings.HasPrefix(typed, "mesh ") {
				continue
			}
			typed, _, _ = strings.Cut(typed, " #")
			typed, _, _ = strings.Cut(typed, " | ")
			checked++
			root := (&app{}).rootCommand()
			command, rest, err := root.Find(strings.Fields(typed)[1:])
			if err == nil && command.HasSubCommands() && len(rest) > 0 && !strings.HasPrefix(rest[0], "-") {
				err = unknownCommandError(command, rest[0])
			}
			if err == nil {
				err = command.ParseFlags(rest)
			}
			if err != nil {
				t.Errorf("%s: %s: %v", path, typed, err)
			}
		}
		return nil
	})
	if err != nil || checked < 50 {
		t.Errorf("checked %d commands, %v, want at least 50", checked, err)
	}
}
