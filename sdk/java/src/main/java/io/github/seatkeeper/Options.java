package io.github.seatkeeper;

import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Objects;

/** Settings of a session. What is left out comes from the environment. */
public final class Options {
  private final List<String> texts = new ArrayList<>();

  /** Begins with nothing set. */
  public Options() {}

  /** Adds a key: only seats of licences that one of them signed are accepted. */
  public Options vendorKey(String key) {
    return set("vendor_key", key);
  }

  /** Sets how long a call tries to reach the cluster. */
  public Options timeout(Duration time) {
    return set("timeout_ms", Core.millis(time));
  }

  /** Sets the nodes, with commas between. */
  public Options servers(String value) {
    return set("servers", value);
  }

  /** Sets whether licences that are not bound to their cluster are refused. */
  public Options requireBound(boolean on) {
    return set("require_bound", on);
  }

  /** Sets whether a cluster that was copied or set back is refused. */
  public Options refuseForked(boolean on) {
    return set("refuse_forked", on);
  }

  /** Sets a name under which the next run finds the seats of one that crashed. */
  public Options application(String value) {
    return set("application", value);
  }

  /** Sets a file in which the next run finds the seats of one that crashed. */
  public Options stateFile(Path path) {
    return set("state_file", path);
  }

  /** Sets the vendor's own variables: ACME reads ACME_LICENSE_SERVERS and so on first. */
  public Options envPrefix(String value) {
    return set("env_prefix", value);
  }

  /** Sets the access token. */
  public Options token(String value) {
    return set("token", value);
  }

  /** Sets the tenant whose licences are used. */
  public Options tenant(String value) {
    return set("tenant", value);
  }

  /** Sets the PEM file of the authority that signed the servers' certificates. */
  public Options caCert(Path path) {
    return set("ca_cert", path);
  }

  /** Sets the PEM file of this client's certificate. */
  public Options clientCert(Path path) {
    return set("client_cert", path);
  }

  /** Sets the PEM file of this client's key. */
  public Options clientKey(Path path) {
    return set("client_key", path);
  }

  /** Sets whether the servers are behind a load balancer. */
  public Options forward(boolean on) {
    return set("forward", on);
  }

  /** Sets the holder's name, in place of this process's user. */
  public Options user(String value) {
    return set("user", value);
  }

  /** Sets the holder's host, in place of this machine's name. */
  public Options host(String value) {
    return set("host", value);
  }

  /** Sets the project that the use is counted for. */
  public Options project(String value) {
    return set("project", value);
  }

  /** Sets a stable identity of the workload. */
  public Options instanceId(String value) {
    return set("instance_id", value);
  }

  /** Sets the booking whose seats are used. */
  public Options booking(String value) {
    return set("booking", value);
  }

  /** Sets where borrowed seats are kept. */
  public Options borrowFolder(Path path) {
    return set("borrow_folder", path);
  }

  /** Sets whether signals are left alone. */
  public Options keepSignals(boolean on) {
    return set("keep_signals", on);
  }

  private Options set(String name, Object value) {
    texts.add(name + "=" + Objects.requireNonNull(value, name));
    return this;
  }

  String[] spell() {
    return texts.toArray(String[]::new);
  }
}
