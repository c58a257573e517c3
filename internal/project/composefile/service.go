package composefile

import (
	"cmp"
	"context"
	"maps"
	"math"
	"path"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/mesh-control/mesh/schema"
)

// maxReplicas is the maximum number of replicas of an imported Compose service.
const maxReplicas = 100

// maxPorts is the maximum length of a list in module.json.
const maxPorts = 4096

// containerConverter converts one replica of a Compose service into a container resource.
type containerConverter struct {
	*converter
	service  types.ServiceConfig
	replica  int // zero-based replica index
	resource schema.Resource
}

// keyPath returns the dotted path of a key in the Compose file, such as services.web.ports, for use in
// messages.
func (c *containerConverter) keyPath(key string) string {
	return "services." + c.service.Name + "." + key
}

func (c *converter) convertServiceToContainers(ctx context.Context, s types.ServiceConfig) {
	if s.Provider != nil {
		c.addError("services."+s.Name+".provider", `a provider plugin cannot run on a node; use an image, or remove the service and add "requires" to the module`)
		return
	}
	if s.GetScale() > maxReplicas {
		c.addError("services."+s.Name, "has more than %d replicas; lower the number and assign the module to several nodes", maxReplicas)
		return
	}
	if len(s.Ports) > maxPorts {
		c.addError("services."+s.Name+".ports", "has more than %d ports; use network_mode: host", maxPorts)
		return
	}
	artifact := c.importImage(s)
	for replica, id := range c.containerIDs(s) {
		if c.size > schema.MaxModuleBytes {
			c.addError("services", "the containers exceed the %d KiB that a module.json can have; split the project", schema.MaxModuleBytes>>10)
			return
		}
		container := &containerConverter{c, s, replica, schema.Resource{ID: id, Type: schema.TypeContainer, Artifact: artifact}}
		container.importProcessOptions()
		container.convertSecurityAndDeviceSettings()
		container.convertResourceLimits()
		container.importDependsOn()
		container.importRestartPolicy()
		container.importHealthCheck()
		if c.source == nil {
			container.importEnvironment()
			container.importEnvFiles()
		} else {
			container.expandEnvironment()
			container.requirePasswords()
		}
		container.importLabels()
		container.importNetworks()
		container.importPorts()
		container.importRoutes()
		container.convertServiceMounts(ctx)
		if c.source == nil {
			container.importSecrets()
			container.importConfigs(ctx)
		} else {
			container.expandSecretsAndConfigs()
			container.extendHealthWindow()
		}
		slices.Sort(container.resource.After)
		c.addResource(container.resource)
	}
}

func (c *containerConverter) importProcessOptions() {
	s, r := c.service, &c.resource
	r.Command, r.Entrypoint = escapeReferences(s.Command), escapeReferences(s.Entrypoint)
	if s.Entrypoint != nil && len(s.Entrypoint) == 0 {
		r.Entrypoint = []string{""} // a single empty string tells the engine to clear the image's entrypoint
	}
	if s.WorkingDir != "" {
		r.WorkingDir = escapedAbsolutePath(s.WorkingDir)
	}
	r.Init, r.StdinOpen, r.TTY = s.Init != nil && *s.Init, s.StdinOpen, s.Tty
	r.StopSignal, r.StopTimeout = strings.ToUpper(s.StopSignal), roundUpSeconds(s.StopGracePeriod, 0)
}

func (c *containerConverter) convertSecurityAndDeviceSettings() {
	s, r := c.service, &c.resource
	r.User, r.Groups, r.ReadOnly, r.Privileged, r.Sysctls = s.User, s.GroupAdd, s.ReadOnly, s.Privileged, s.Sysctls
	r.Capabilities, r.DropCapabilities = mapStrings(s.CapAdd, strings.ToUpper), mapStrings(s.CapDrop, strings.ToUpper)
	for _, option := range s.SecurityOpt {
		if profile, ok := strings.CutPrefix(option, "seccomp"); ok && !slices.Contains([]string{"unconfined", "builtin"}, strings.TrimLeft(profile, ":=")) {
			c.reportDroppedKey(c.keyPath("security_opt"), `%s is not imported: put the profile's JSON into "security-options", as "seccomp={…}"`, option)
			continue
		}
		r.SecurityOptions = append(r.SecurityOptions, option)
	}
	for _, device := range s.Devices {
		switch {
		case !path.IsAbs(device.Source):
			c.addWarning(c.keyPath("devices"), "%s is not imported: name the device by its path", device.Source)
		case device.Target == "" || device.Target == device.Source:
			r.Devices = append(r.Devices, device.Source)
		default:
			r.Devices = append(r.Devices, device.Source+":"+device.Target)
		}
		if device.Permissions != "" && device.Permissions != "rwm" {
			c.reportDroppedKey(c.keyPath("devices.permissions"), "not imported: %s gets rwm instead of %s", device.Source, device.Permissions)
		}
	}
}

// defaultCPUPeriod is Docker's default cpu_period, in microseconds.
const defaultCPUPeriod = 100_000

func (c *containerConverter) convertResourceLimits() {
	s, r := c.service, &c.resource
	limits := schema.Limits{Memory: max(0, int64(s.MemLimit)), CPUs: float64(s.CPUS), PIDs: max(0, s.PidsLimit)}
	if s.CPUQuota > 0 {
		limits.CPUs = float64(s.CPUQuota) / float64(cmp.Or(s.CPUPeriod, defaultCPUPeriod))
	} else if s.CPUPeriod != 0 {
		c.addWarning(c.keyPath("cpu_period"), "not imported: it has no effect without cpu_quota")
	}
	if s.Deploy != nil && s.Deploy.Resources.Limits != nil {
		l := s.Deploy.Resources.Limits
		limits = schema.Limits{Memory: max(limits.Memory, int64(l.MemoryBytes)), CPUs: max(limits.CPUs, float64(l.NanoCPUs)), PIDs: max(limits.PIDs, l.Pids)}
	}
	limits.CPUs = math.Round(limits.CPUs*1e4) / 1e4 // compose-go stores CPUs as a float32; round to four decimals to remove the conversion error
	if limits != (schema.Limits{}) {
		r.Limits = &limits
	}
	r.ShmSize, r.Ulimits = int64(s.ShmSize), map[string]schema.Ulimit{}
	for name, limit := range s.Ulimits {
		r.Ulimits[name] = schema.Ulimit{Soft: int64(cmp.Or(limit.Single, limit.Soft)), Hard: int64(cmp.Or(limit.Single, limit.Hard))}
	}
}

// readLabels returns a service's labels, with those of its label files.
func (c *converter) readLabels(s types.ServiceConfig) types.Mapping {
	labels, keyPath := types.Mapping{}, "services."+s.Name+".label_file"
	for _, file := range s.LabelFiles {
		if _, inside := c.moduleRelativePath(file); !inside && c.source == nil { // do not copy the content of an outside file into module.json, which is committed
			c.addError(keyPath, "%s is outside the module's directory, and its labels may restrict access; move it there, or remove the key", displayPath(file))
			continue
		}
		env, err := c.readEnvFile(file, labels.Resolve, noVariables)
		if err = cmp.Or(err, c.budget.spend(mappingSize(env.values), displayPath(file))); err != nil {
			c.addError(keyPath, "%v", err)
			break
		}
		for name, value := range env.values {
			labels[name] = c.placeholders.mask(name, value) // the file may be .env
		}
	}
	maps.Copy(labels, s.Labels)
	return labels
}

func (c *containerConverter) importLabels() {
	labels := c.readLabels(c.service)
	for name, value := range labels {
		labels[name] = schema.Escape(value)
	}
	if c.replica > 0 && !c.resource.RunOnce {
		labels[schema.LabelCopyOf] = c.serviceResourceID(c.service.Name)
	}
	c.resource.Labels = labels
}
