package composefile

import (
	"slices"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/mesh-control/mesh/schema"
)

// portSign reports whether a published port seems to speak HTTP.
type portSign func(types.ServiceConfig, types.ServicePortConfig) bool

// routeGuesser gives routes to the services for which a project specifies none.
type routeGuesser struct {
	services []types.ServiceConfig
	byName   types.Services
	routes   map[string][]schema.Route // by service; the guesser changes it
	withheld withheldServices
	notes    *diagnostics
	serviceJudge
}

// serviceJudge is what a [routeGuesser] asks the converter about the project's services.
type serviceJudge interface {
	mayGuessRoute(types.ServiceConfig) bool
	isTool(types.ServiceConfig) bool
	frontEndRank(types.ServiceConfig) int
	bestFrontEnd(isCandidate func(types.ServiceConfig) bool) string
	choosePrimary() string
}

func (c *converter) newRouteGuesser() routeGuesser {
	return routeGuesser{services: c.services, byName: c.Services, routes: c.routes, withheld: c.withheld, notes: &c.diagnostics, serviceJudge: c}
}

// guessRoutes gives a route to the first web port of each built service, and of the project's front end. It returns those services.
// Weaker signs count only if the project would otherwise have no route.
func (g routeGuesser) guessRoutes() (guessed []string) {
	isOnlyPort := func(s types.ServiceConfig, p types.ServicePortConfig) bool {
		return len(s.Ports) == 1 && !isNotHTTP(s, int(p.Target))
	}
	for round, sign := range []portSign{isWebPort, isOnlyPort, g.isOnlyPortOfApplication} {
		if round > 0 && g.choosePrimary() != "" {
			break
		}
		frontEnd := g.guessFrontEnd(sign)
		for _, s := range g.services {
			port, found := g.guessPort(s, sign)
			if !found || (s.Build == nil && s.Name != frontEnd) {
				continue
			}
			g.routes[s.Name] = []schema.Route{{Port: int(port.Target)}}
			guessed = append(guessed, s.Name)
			if !isWebPort(s, port) {
				g.notes.addDecision("services."+s.Name+".ports", `port %d is taken to speak HTTP; if it does not, give it "mode: host" and remove its route`, port.Target)
			}
		}
	}
	return guessed
}

// guessPort returns the port that a guessed route leads to. A port on loopback is not meant for other machines.
func (g routeGuesser) guessPort(s types.ServiceConfig, sign portSign) (_ types.ServicePortConfig, found bool) {
	ports := slices.DeleteFunc(slices.Clone(s.Ports), func(p types.ServicePortConfig) bool { return p.Mode == "host" || isLoopback(p) || !sign(s, p) })
	if len(ports) == 0 || !g.mayGuessRoute(s) {
		return types.ServicePortConfig{}, false
	}
	return ports[max(0, slices.IndexFunc(ports, isOnPort80))], true
}

func isOnPort80(p types.ServicePortConfig) bool { return p.Published == "80" }

// guessFrontEnd returns the one service without a build that may get a guessed route, or "". That is a proxy on port 80, or else
// the likeliest service of a project that builds no web service. A helper does not take the place of an application that stays private.
func (g routeGuesser) guessFrontEnd(sign portSign) string {
	isCandidate := func(s types.ServiceConfig) bool {
		_, found := g.guessPort(s, sign)
		return found
	}
	name := g.bestFrontEnd(isCandidate)
	if name == "" || g.choosePrimary() != "" {
		return ""
	}
	best := g.byName[name]
	hasGuards := slices.ContainsFunc(g.services, func(s types.ServiceConfig) bool { return g.withheld.isGuarded(s.Name) })
	if isProxy(best) && slices.ContainsFunc(best.Ports, isOnPort80) && !hasGuards {
		return name
	}
	hasRival := slices.ContainsFunc(g.services, func(s types.ServiceConfig) bool {
		if isCandidate(s) {
			return s.Build != nil && !isProxy(best) && !slices.ContainsFunc(best.Ports, isOnPort80)
		}
		isLocal := slices.ContainsFunc(s.Ports, func(p types.ServicePortConfig) bool { return isLoopback(p) && isWebPort(s, p) })
		return !g.isTool(s) && (g.withheld[s.Name] != nil || (isLocal && g.frontEndRank(s) < g.frontEndRank(best)))
	})
	if hasRival {
		return ""
	}
	return name
}

// dropGuessedFrontEnd removes the guessed route of a service without a build, because the user has chosen another as the front end.
// It returns the remaining services.
func (g routeGuesser) dropGuessedFrontEnd(guessed []string, chosen string) (kept []string) {
	for _, service := range guessed {
		if service != chosen && g.byName[service].Build == nil && len(g.routes[service]) > 0 {
			delete(g.routes, service)
			continue
		}
		kept = append(kept, service)
	}
	return kept
}

// isOnlyPortOfApplication reports whether the project publishes nothing else, and only the port's number suggests another
// protocol. The author of a built service may have chosen any number.
func (g routeGuesser) isOnlyPortOfApplication(s types.ServiceConfig, p types.ServicePortConfig) bool {
	hasRival := slices.ContainsFunc(g.services, func(other types.ServiceConfig) bool {
		return other.Name != s.Name && (len(other.Ports) > 0 || other.DependsOn[s.Name].Condition != "")
	})
	isAmbiguous := slices.Contains(databasePorts, int(p.Target)) || (s.Build != nil && slices.Contains(otherPorts, int(p.Target)))
	return len(s.Ports) == 1 && p.Protocol == "tcp" && !hasRival && isAmbiguous && !mayBeDatabase(s.Image) && !mayBeDatabase(s.Name)
}
