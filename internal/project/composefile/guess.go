package composefile

import (
	"slices"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/mesh-control/mesh/schema"
)

// portSign reports whether a published port seems to speak HTTP.
type portSign func(types.ServiceConfig, types.ServicePortConfig) bool

// guessRoutes gives a route to the first web port of each built service, and of the project's front end. It returns those services.
// Weaker signs count only if the project would otherwise have no route.
func (c *converter) guessRoutes() (guessed []string) {
	isOnlyPort := func(s types.ServiceConfig, p types.ServicePortConfig) bool {
		return len(s.Ports) == 1 && !isNotHTTP(s, int(p.Target))
	}
	for round, sign := range []portSign{isWebPort, isOnlyPort, c.isOnlyPortOfApplication} {
		if round > 0 && c.choosePrimary() != "" {
			break
		}
		frontEnd := c.guessFrontEnd(sign)
		for _, s := range c.services {
			port, found := c.guessPort(s, sign)
			if !found || (s.Build == nil && s.Name != frontEnd) {
				continue
			}
			c.routes[s.Name] = []schema.Route{{Port: int(port.Target)}}
			guessed = append(guessed, s.Name)
			if !isWebPort(s, port) {
				c.addDecision("services."+s.Name+".ports", `port %d is taken to speak HTTP; if it does not, give it "mode: host" and remove its route`, port.Target)
			}
		}
	}
	return guessed
}

// mayGuessRoute reports whether a service can get a route that nobody has specified for it.
func (c *converter) mayGuessRoute(s types.ServiceConfig) bool {
	_, decided := c.routes[s.Name]
	return !decided && c.withheld[s.Name] == nil && c.canServe(s) && !c.isTool(s)
}

// guessPort returns the port that a guessed route leads to. A port on loopback is not meant for other machines.
func (c *converter) guessPort(s types.ServiceConfig, sign portSign) (_ types.ServicePortConfig, found bool) {
	ports := slices.DeleteFunc(slices.Clone(s.Ports), func(p types.ServicePortConfig) bool { return p.Mode == "host" || isLoopback(p) || !sign(s, p) })
	if len(ports) == 0 || !c.mayGuessRoute(s) {
		return types.ServicePortConfig{}, false
	}
	return ports[max(0, slices.IndexFunc(ports, isOnPort80))], true
}

func isOnPort80(p types.ServicePortConfig) bool { return p.Published == "80" }

// guessFrontEnd returns the one service without a build that may get a guessed route, or "". That is a proxy on port 80, or else
// the likeliest service of a project that builds no web service. A helper does not take the place of an application that stays private.
func (c *converter) guessFrontEnd(sign portSign) string {
	isCandidate := func(s types.ServiceConfig) bool {
		_, found := c.guessPort(s, sign)
		return found
	}
	name := c.bestFrontEnd(isCandidate)
	if name == "" || c.choosePrimary() != "" {
		return ""
	}
	best := c.Services[name]
	hasGuards := slices.ContainsFunc(c.services, func(s types.ServiceConfig) bool { return c.isGuarded(s.Name) })
	if isProxy(best) && slices.ContainsFunc(best.Ports, isOnPort80) && !hasGuards {
		return name
	}
	hasRival := slices.ContainsFunc(c.services, func(s types.ServiceConfig) bool {
		if isCandidate(s) {
			return s.Build != nil && !isProxy(best) && !slices.ContainsFunc(best.Ports, isOnPort80)
		}
		isLocal := slices.ContainsFunc(s.Ports, func(p types.ServicePortConfig) bool { return isLoopback(p) && isWebPort(s, p) })
		return !c.isTool(s) && (c.withheld[s.Name] != nil || (isLocal && c.frontEndRank(s) < c.frontEndRank(best)))
	})
	if hasRival {
		return ""
	}
	return name
}

// dropGuessedFrontEnd removes the guessed route of a service without a build, because the user has chosen another as the front end.
// It returns the remaining services.
func (c *converter) dropGuessedFrontEnd(guessed []string, chosen string) (kept []string) {
	for _, service := range guessed {
		if service != chosen && c.Services[service].Build == nil && len(c.routes[service]) > 0 {
			delete(c.routes, service)
			continue
		}
		kept = append(kept, service)
	}
	return kept
}

// isOnlyPortOfApplication reports whether the project publishes nothing else, and only the port's number suggests another
// protocol. The author of a built service may have chosen any number.
func (c *converter) isOnlyPortOfApplication(s types.ServiceConfig, p types.ServicePortConfig) bool {
	hasRival := slices.ContainsFunc(c.services, func(other types.ServiceConfig) bool {
		return other.Name != s.Name && (len(other.Ports) > 0 || other.DependsOn[s.Name].Condition != "")
	})
	isAmbiguous := slices.Contains(databasePorts, int(p.Target)) || (s.Build != nil && slices.Contains(otherPorts, int(p.Target)))
	return len(s.Ports) == 1 && p.Protocol == "tcp" && !hasRival && isAmbiguous && !mayBeDatabase(s.Image) && !mayBeDatabase(s.Name)
}
