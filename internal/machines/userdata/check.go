package userdata

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
)

type format int

const (
	formatUnknown format = iota
	formatCloudConfig
	formatArchive
	formatScript
	formatMIME
	formatJinja
	formatOpaque // valid, but only the guest can interpret it
)

// formats lists the first lines that cloud-init accepts. The first match applies.
var formats = []struct {
	prefix string
	format format
}{
	{"#cloud-config-archive", formatArchive}, {"#cloud-config-jsonp", formatOpaque}, {"#cloud-config", formatCloudConfig},
	{"#!", formatScript}, {"#cloud-boothook", formatScript}, {"#part-handler", formatScript},
	{"#include", formatOpaque}, {"## template:", formatJinja}, {"Content-Type:", formatMIME}, {"MIME-Version:", formatMIME},
}

func formatOf(text string) format {
	for _, f := range formats {
		if strings.HasPrefix(strings.TrimSpace(text), f.prefix) {
			return f.format
		}
	}
	return formatUnknown
}

// Check returns an error, with the line, if cloud-init would ignore the user data or a part of it.
func Check(text string) error {
	if formatOf(text) == formatUnknown {
		return errors.New("line 1: cloud-init would ignore the file; start it with #cloud-config, or with #! for a script")
	}
	return forEachPart(text, func(f format, part string) (err error) {
		switch f {
		case formatCloudConfig:
			_, err = parseCloudConfig(part)
		case formatArchive:
			_, err = parseStrictYAML(part)
		case formatJinja:
			err = checkJinja(part)
		}
		return err
	})
}

var (
	jinjaExpression = regexp.MustCompile(`\{\{.*?\}\}`)
	// jinjaStructure matches what can add, remove or join lines.
	jinjaStructure = regexp.MustCompile(`(?m)\{[%#]|^\s*\{\{|\{\{-|-\}\}|\{\{[^}]*$`)
)

// checkJinja checks a template of a cloud-config, unless its structure depends on the guest.
func checkJinja(text string) error {
	if _, body, _ := strings.Cut(text, "\n"); formatOf(body) != formatCloudConfig || jinjaStructure.MatchString(body) {
		return nil
	}
	_, err := parseCloudConfig(jinjaExpression.ReplaceAllStringFunc(text, func(expression string) string { return fmt.Sprintf("%x", expression) }))
	return err
}
