package scaffold

import "regexp"

var developmentCommand = regexp.MustCompile(`\b(runserver|nodemon|(run|yarn|pnpm)[", ]+(start:)?dev|dev\.sh)\b|--reload`)

// skipDevelopmentDockerfile reports whether a framework's project is built without its Dockerfile. That is so if the Dockerfile needs
// the source to be mounted, or if it starts a development server while the Procfile declares another.
func (p *project) skipDevelopmentDockerfile(name string) bool {
	text := p.readCode(name)
	image := p.readDockerfile(name).Image()
	canBuild := p.framework.dockerfile != nil || extensions[p.framework.language] != nil
	if !canBuild || p.framework.port == 0 || name == p.platform.dockerfile || image.Base == "" {
		return false
	}
	switch {
	case p.options.MountsSource && !copyLine.MatchString(text):
		p.addDecision("%s is not used, because it copies none of the project's files", name)
	case developmentCommand.MatchString(image.StartCommand()) && p.processes[webProcess].file == procfileName:
		p.addDecision("%s is not used, because its start command is for development; the Procfile's applies", name)
	default:
		return false
	}
	p.DevelopmentDockerfile = name
	return true
}

func (p *project) servesForProduction() bool {
	isServer := p.Framework != "" && len(p.container.Routes)+len(p.container.Ports) > 0
	return isServer && (!p.ownImage || (p.startCommand != "" && !developmentCommand.MatchString(p.startCommand)))
}
