package cli

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
)

// OutputFormatsAnnotation marks a command whose output formats are not just table and JSON. Its value lists
// the formats, separated by spaces, with the default first.
const OutputFormatsAnnotation = "outputs"

// CheckOutputFormat validates -o, and applies the command's own default format.
func (a *App) CheckOutputFormat(cmd *cobra.Command) error {
	formats := []string{"table", "json"}
	if flag := cmd.Flag("output"); flag != cmd.Root().Flag("output") && slices.Contains(formats, flag.Value.String()) {
		return UsageError("for %s, -o names a file and not a format; to write that file: -o ./%s", cmd.CommandPath(), flag.Value)
	}
	if custom := cmd.Annotations[OutputFormatsAnnotation]; custom != "" {
		formats = strings.Fields(custom)
		if !cmd.Flags().Changed("output") {
			a.Output = formats[0]
		}
	}
	if !slices.Contains(formats, a.Output) {
		return UsageError("unsupported output format %s; use one of: %s", a.Output, strings.Join(formats, ", "))
	}
	return nil
}

// PrintResult prints result as JSON if -o json is set, and calls printText otherwise.
func (a *App) PrintResult(result any, printText func()) error {
	if a.Output == "json" {
		encoder := json.NewEncoder(a.Stdout)
		encoder.SetIndent("", "  ")
		return encoder.Encode(result)
	}
	printText()
	return nil
}

// PrintDone prints a success message for an operation whose response has no content.
func (a *App) PrintDone(format string, args ...any) error {
	text := fmt.Sprintf(format, args...)
	return a.PrintResult(map[string]string{"done": text}, func() { fmt.Fprintln(a.Stdout, text) })
}

// WithProgressOutput returns an App for an intermediate operation. With -o json it prints text to standard error, so that
// standard output holds only the final result.
func (a *App) WithProgressOutput() *App {
	intermediate := *a
	if a.Output == "json" {
		intermediate.Output, intermediate.Stdout = "table", a.Stderr
	}
	return &intermediate
}
