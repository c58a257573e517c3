package composefile

import (
	"cmp"
	"math"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/mesh-control/mesh/schema"
)

func (c *containerConverter) importDependsOn() {
	for name, dependency := range sortedByKey(c.service.DependsOn) {
		other, enabled := c.Services[name]
		if !enabled { // skip an optional dependency whose Compose profile is disabled; a warning was already added
			continue
		}
		c.resource.After = append(c.resource.After, c.containerIDs(other)...)
		if dependency.Restart {
			c.addWarning(c.keyPath("depends_on."+name+".restart"), "not imported: an update of %s does not restart %s", name, c.service.Name)
		}
		if !dependency.Required {
			c.addWarning(c.keyPath("depends_on."+name+".required"), "not imported: %s does not start if %s fails", c.service.Name, name)
		}
	}
}

// isRunOnceService reports whether another service depends on s with the condition
// service_completed_successfully, or Coolify would let s exit.
func (c *converter) isRunOnceService(s types.ServiceConfig) bool {
	if c.source != nil && c.source.unmonitored[s.Name] && s.Restart == types.RestartPolicyNo {
		return true
	}
	return slices.ContainsFunc(c.services, func(other types.ServiceConfig) bool {
		return other.DependsOn[s.Name].Condition == types.ServiceConditionCompletedSuccessfully
	})
}

// restartPolicy returns a service's deploy.restart_policy.condition if it is set, and its restart value
// otherwise.
func restartPolicy(s types.ServiceConfig) string {
	if s.Deploy == nil || s.Deploy.RestartPolicy == nil {
		return s.Restart
	}
	if s.Deploy.RestartPolicy.Condition == "none" {
		return types.RestartPolicyNo
	}
	return cmp.Or(s.Deploy.RestartPolicy.Condition, s.Restart)
}

func (c *containerConverter) importRestartPolicy() {
	switch policy, attempts, _ := strings.Cut(restartPolicy(c.service), ":"); {
	case c.isRunOnceService(c.service):
		c.resource.RunOnce = true
		if policy != "" && policy != types.RestartPolicyNo {
			c.addWarning(c.keyPath("restart"), "not imported: the container runs once, and its failure fails the push")
		}
	case policy == types.RestartPolicyNo, policy == types.RestartPolicyOnFailure:
		c.resource.Restart = policy
		if attempts != "" {
			c.addWarning(c.keyPath("restart"), "the limit of %s attempts is not imported", attempts)
		}
	case !slices.Contains([]string{"", "any", types.RestartPolicyAlways, types.RestartPolicyUnlessStopped}, policy):
		c.addError(c.keyPath("restart"), "%q is not one of no, always, on-failure and unless-stopped", policy)
	}
}

// warnOfMissingRestartPolicies warns that services without a restart policy will behave differently. Docker
// Compose never restarts them. Mesh does, so that they come back after a node reboots.
func (c *converter) warnOfMissingRestartPolicies() {
	var affected []string
	for _, s := range c.services {
		if restartPolicy(s) == "" && !c.isRunOnceService(s) {
			affected = append(affected, s.Name)
		}
	}
	if len(affected) > 0 {
		c.addWarning("restart", `not set for %s: Mesh restarts a container that exits; if it is meant to exit, set "run-once": true`, strings.Join(affected, ", "))
	}
}

// warnOfMissingHealthChecks warns once about all services that publish ports without a health check.
func (c *converter) warnOfMissingHealthChecks() {
	var affected []string
	for _, s := range c.services {
		if len(s.Ports) > 0 && s.HealthCheck == nil && len(c.routes[s.Name]) == 0 && !c.isRunOnceService(s) {
			affected = append(affected, s.Name)
		}
	}
	if len(affected) > 0 {
		c.addWarning("healthcheck", `not set for %s: unless the image has a HEALTHCHECK, a release that breaks after its first seconds is not rolled back; `+
			`add "health" to the container in module.json`, strings.Join(affected, ", "))
	}
}

// Docker's defaults for a health check. Times are in seconds.
const (
	defaultInterval = 30
	defaultTimeout  = 30
	defaultRetries  = 3
)

// minWindow is the time in seconds that an expanded service has at least for its first check. Compose never stops a slow
// service, so its authors have had no reason to allow for a first start that creates a database.
const minWindow = 120

func (c *containerConverter) extendHealthWindow() {
	r := &c.resource
	if r.Health == nil && len(r.Routes) > 0 {
		r.Health = &schema.Health{}
	}
	if r.Health != nil && !r.Health.Disable {
		r.Health.Window = max(r.Health.Window, minWindow)
	}
}

func (c *containerConverter) importHealthCheck() {
	h := c.service.HealthCheck
	if h == nil {
		return
	}
	if h.Disable || (len(h.Test) > 0 && h.Test[0] == "NONE") {
		c.resource.Health = &schema.Health{Disable: true}
		return
	}
	check := &schema.Health{Interval: roundUpSeconds(h.Interval, defaultInterval), Timeout: roundUpSeconds(h.Timeout, defaultTimeout)}
	retries := defaultRetries
	if h.Retries != nil && *h.Retries > 0 {
		retries = int(min(*h.Retries, math.MaxInt32))
	}
	// Match the time that Docker takes to mark a container unhealthy: the start period plus all retries.
	check.Window = roundUpSeconds(h.StartPeriod, 0) + retries*check.Interval + check.Timeout
	switch {
	case len(h.Test) == 0: // no test command: run the image's HEALTHCHECK with the interval and timeout set above
	case h.Test[0] == "CMD-SHELL":
		check.Exec = []string{"/bin/sh", "-c", schema.Escape(strings.Join(h.Test[1:], " "))}
	default:
		check.Exec = escapeReferences(h.Test[1:])
	}
	c.resource.Health = check
}
