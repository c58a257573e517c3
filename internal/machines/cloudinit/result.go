package cloudinit

import (
	"regexp"
	"strings"
)

// Result is the content of result.json, which cloud-init writes when it has finished.
type Result struct{ V1 struct{ Errors []string } }

var (
	bootStart = regexp.MustCompile(`^Cloud-init v\. \S+ running 'init-local'`)
	// routineLine matches cloud-init's banners, tables and warnings, which repeat its errors, and the output of ssh-keygen.
	routineLine = regexp.MustCompile(`^(Cloud-init v\. |ci-info: |\S+ \S+ - \S+\[WARNING\]: (Running|Failed to run) module |[+|].{17}[+|]$|` +
		`Generating public/private |Your (identification|public key) has been saved|The key('s randomart image| fingerprint) is:|SHA256:\S+ root@|\s*$)`)
)

// CommandOutput returns the lines of cloud-init-output.log that the user data's commands have printed during the last boot.
func CommandOutput(log string) (lines []string) {
	for line := range strings.SplitSeq(log, "\n") {
		if bootStart.MatchString(line) {
			lines = nil
		} else if !routineLine.MatchString(line) {
			lines = append(lines, line)
		}
	}
	return lines
}
