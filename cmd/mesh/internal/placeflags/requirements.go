package placeflags

import (
	"strconv"
	"strings"
	"time"

	"github.com/docker/go-units"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/cmd/mesh/internal/cmdline"
	"github.com/mesh-control/mesh/internal/clock"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/placement"
)

// RequirementFlags holds the flags that specify a reservation's requirements.
type RequirementFlags struct {
	api.Wanted
	where, devices []string
	cpu            float64
	memory, disk   string
	from, linked   string
	until, to      string // two names of one flag
}

// anyFlagGiven reports whether the command line includes any flag that sets a placement requirement.
func (w *RequirementFlags) anyFlagGiven(command *cobra.Command) bool {
	given := false
	command.Flags().Visit(func(f *pflag.Flag) { given = given || f.Annotations[requirementAnnotation] != nil })
	return given
}

// requirementAnnotation marks the flags that belong to RequirementFlags.
const requirementAnnotation = "needed"

// AddFlagsToCommand adds the flags to a command, with or without --spread.
func (w *RequirementFlags) AddFlagsToCommand(command *cobra.Command, withSpreadFlag bool) {
	f := pflag.NewFlagSet("", pflag.ContinueOnError)
	f.StringVar(&w.Project, "project", "", "project name to record with the reservation, for use by controller plugins")
	f.StringArrayVar(&w.where, "where", nil, "use only nodes with this label, as LABEL=VALUE; may be repeated")
	f.StringSliceVar(&w.Exclude, "exclude", nil, "comma-separated nodes that the scheduler must not choose")
	f.Float64Var(&w.cpu, "cpu", 0, "number of CPU cores to reserve")
	f.StringVar(&w.memory, "memory", "", "memory to reserve, such as 512M or 2G")
	f.StringVar(&w.disk, "disk", "", "disk space to reserve, such as 20G")
	f.StringArrayVar(&w.devices, "device", nil, "devices to reserve, as CLASS=COUNT[,ATTRIBUTE=VALUE…], such as gpu=2,model=a100; may be repeated")
	f.StringVar(&w.linked, "linked", "", "type of link that must connect all the devices reserved with --device, such as nvlink")
	f.IntVar(&w.Priority, "priority", 0, "scheduling priority; reservations with higher values are placed first and can evict those created with --spot")
	f.BoolVar(&w.Spot, "spot", false, "allow the scheduler to evict this reservation when a higher-priority reservation fits nowhere else")
	f.StringVar(&w.from, "from", "", "when the reservation starts, as a duration from now (2h) or a timestamp (2027-01-31T08:00:00Z)")
	f.StringVar(&w.until, "until", "", "when the reservation ends, in the same format as --from; the first push after that time removes the module")
	f.StringVar(&w.to, "to", "", "earlier name of --until")
	if withSpreadFlag {
		f.StringVar(&w.Apart, "spread", "", "spread replicas evenly across the values of this node label, such as zone")
	}
	f.VisitAll(func(flag *pflag.Flag) { flag.Annotations = map[string][]string{requirementAnnotation: {}} })
	command.Flags().AddFlagSet(f)
}

// ParseRequirements converts the flag values to the requirements of an API request.
func (w *RequirementFlags) ParseRequirements() (api.Wanted, error) {
	var err error
	if w.Where, err = cmdline.ParseNameValuePairs("--where", w.where); err != nil {
		return w.Wanted, err
	}
	w.Resources.CPU = int64(w.cpu * 1000)
	for flag, amount := range map[string]struct {
		text string
		into *int64
	}{"--memory": {w.memory, &w.Resources.Memory}, "--disk": {w.disk, &w.Resources.Disk}} {
		if amount.text == "" {
			continue
		}
		if *amount.into, err = units.RAMInBytes(amount.text); err != nil {
			return w.Wanted, cli.UsageError("%s %s: expected a size, such as 512M or 2G", flag, amount.text)
		}
		if *amount.into > 0 && *amount.into < units.MiB {
			return w.Wanted, cli.UsageError("%s %s: size is less than a megabyte; did you mean %sM?", flag, amount.text, amount.text)
		}
	}
	if w.until != "" && w.to != "" {
		return w.Wanted, cli.UsageError("--to is the earlier name of --until; pass only one")
	}
	for flag, at := range map[string]struct {
		text string
		into *time.Time
	}{"--from": {w.from, &w.From}, "--until": {w.until, &w.To}, "--to": {w.to, &w.To}} {
		if at.text == "" {
			continue
		}
		if *at.into, err = ParseTimeOrOffset(at.text); err != nil {
			return w.Wanted, cli.UsageError("%s %s: expected a duration from now (2h) or a timestamp (2027-01-31T08:00:00Z)", flag, at.text)
		}
	}
	if w.linked != "" && len(w.devices) == 0 {
		return w.Wanted, cli.UsageError("--linked %s requires --device CLASS=COUNT", w.linked)
	}
	w.Devices = nil
	for _, text := range w.devices {
		class, rest, _ := strings.Cut(text, "=")
		count, attributes, _ := strings.Cut(rest, ",")
		d := placement.DeviceRequest{Class: class}
		if d.Count, err = strconv.Atoi(count); err != nil || class == "" {
			return w.Wanted, cli.UsageError("--device %s: expected CLASS=COUNT, such as gpu=2", text)
		}
		if attributes != "" {
			if d.Selector, err = cmdline.ParseNameValuePairs("--device", strings.Split(attributes, ",")); err != nil {
				return w.Wanted, err
			}
		}
		if w.linked != "" {
			d.Topology = w.linked + "-all"
		}
		w.Devices = append(w.Devices, d)
	}
	return w.Wanted, nil
}

// ParseTimeOrOffset parses an RFC 3339 time or a duration from now. It returns the zero time for "".
func ParseTimeOrOffset(text string) (time.Time, error) {
	if text == "" {
		return time.Time{}, nil
	}
	if ahead, err := time.ParseDuration(text); err == nil {
		return clock.Now().Add(ahead), nil
	}
	return time.Parse(time.RFC3339, text)
}
