package scaffold

import (
	"regexp"
	"slices"
	"strings"
)

var (
	exampleVariable = regexp.MustCompile(`(?m)^(?:export +)?([A-Z]\w*) *=`)
	// sessionSecrets are known only to the application, so any random value will do.
	sessionSecrets = []string{"SESSION_SECRET", "AUTH_SECRET", "NEXTAUTH_SECRET", "BETTER_AUTH_SECRET", "NUXT_SESSION_PASSWORD"}
	copyLine       = regexp.MustCompile(`(?im)^\s*(COPY|ADD)\s|--mount`)
	remoteStorage  = regexp.MustCompile(`active_storage\.service = :(amazon|google|microsoft|s3)`)
)

func (p *project) exampleVariables() []string {
	examples := []string{".env.example", ".env.sample", ".env.template", ".env.dist", "env?example*"}
	return allGroups(exampleVariable, p.readCode(examples...)+p.top().readCode(examples...))
}

// readEnvExamples records the variables that the project expects, and generates its session secrets.
func (p *project) readEnvExamples() {
	p.Required = p.platform.required
	for _, name := range p.exampleVariables() {
		switch {
		case slices.Contains(sessionSecrets, name) && !p.Static:
			p.generateSecrets(variables{name: "hex:64"})
		case p.framework.exampleHasDefaults:
		case !strings.Contains(p.finalStage, " "+name+"="):
			p.Required = append(p.Required, name)
		}
	}
}

// flagUnmetNeeds points out what the project declares, and the module does not give it.
func (p *project) flagUnmetNeeds() {
	if p.dependsOn("mongodb", "mongoose", "pymongo", "mongoid") {
		p.addDecision("the project uses MongoDB, which the mesh does not provide; set its address, or run both from a Compose file")
	}
	if strings.Contains(p.startCommand, "litefs") {
		p.addDecision("%s starts LiteFS, which needs FUSE and usually Fly.io's Consul; start the server directly instead", p.From)
	}
	if p.ownImage && p.Framework != "" && !copyLine.MatchString(p.readFileStart(p.From)) {
		p.addDecision("%s copies none of the project's files; if it is for development, rename it", p.From)
	}
	if service := firstGroup(remoteStorage, p.readCode("config/environments/production.rb")); service != "" {
		p.addDecision("uploads go to the service %s; set the variables that config/storage.yml names", service)
	}
	for _, example := range p.glob("src/*.[jt]s.example", "config/*.yml.example", "*.json.example") {
		if name := strings.TrimSuffix(example, ".example"); !p.hasFile(name) {
			p.addDecision("the build gets %s, but no %s; commit one that reads its secrets from variables", example, name)
		}
	}
}
