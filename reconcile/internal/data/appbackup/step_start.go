package appbackup

import "strings"

// startStep starts modules on their data.
type startStep struct{ releasingStep }

func (startStep) remedy(_ *run, s step) string {
	return "run mesh start " + strings.Join(s.Modules, " and mesh start ")
}
