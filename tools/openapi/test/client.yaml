# Settings for openapi-python-client. The generated code is only run, so it is not formatted.
package_name_override: seatkeeper_client
post_hooks: []
