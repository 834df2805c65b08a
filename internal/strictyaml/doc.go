// Package strictyaml decodes YAML files that people write, such as config files and policies. It rejects
// unknown keys and reports each problem with its line and column.
package strictyaml
