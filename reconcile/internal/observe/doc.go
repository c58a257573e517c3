// Package observe groups the controller's code that reports what runs. It has no code of its own.
//
//   - status serves mesh status, why, trace and graph.
//   - monitoring serves resource use and Prometheus metrics.
//   - dashboard serves the web pages.
package observe
