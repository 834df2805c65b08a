package io.github.seatkeeper;

import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Objects;

/**
 * Options for opening a {@link Session}. Each setter returns this object, so that calls can be
 * chained. Connection settings that you omit are read from the environment.
 *
 * <pre>{@code
 * new Options().application("cad").vendorKey(KEY)
 * }</pre>
 */
public final class Options {
  private final List<String> texts = new ArrayList<>();

  /** Creates options with all settings at their defaults. */
  public Options() {}

  /**
   * Adds one of your public keys. If any keys are set, a seat is accepted only if its license was
   * signed with one of them.
   */
  public Options vendorKey(String key) {
    return set("vendor_key", key);
  }

  /**
   * Sets a machine license file, or a directory of *.lic files. They work without a server, and a
   * checkout tries them first. Requires vendor keys.
   */
  public Options licensePath(Path path) {
    return set("license_path", path);
  }

  /** Sets how long a call tries to reach the cluster. Defaults to 30 seconds. */
  public Options timeout(Duration time) {
    return set("timeout_ms", Core.millis(time));
  }

  /**
   * Sets the addresses of the nodes, separated by commas, such as "https://a:7800,https://b:7800",
   * or a connection string. Defaults to SEATKEEPER_ADDR, or else to the connection that "seatkeeper
   * connect" has saved.
   */
  public Options servers(String value) {
    return set("servers", value);
  }

  /**
   * Sets your program's own file with a connection string. If it exists, it takes precedence over
   * the connection that "seatkeeper connect" has saved.
   */
  public Options connectionFile(Path path) {
    return set("connection_file", path);
  }

  /** Sets whether to reject licenses that are not bound to their cluster. Requires vendor keys. */
  public Options requireBound(boolean on) {
    return set("require_bound", on);
  }

  /**
   * Sets whether to reject a cluster that was copied or rolled back to an earlier state. Requires
   * vendor keys.
   */
  public Options refuseForked(boolean on) {
    return set("refuse_forked", on);
  }

  /**
   * Sets a name under which the session is saved, so that the program gets the same seats back if
   * it restarts after a crash.
   */
  public Options application(String value) {
    return set("application", value);
  }

  /**
   * Sets the file in which the session is saved for crash recovery. It overrides the application
   * name.
   */
  public Options stateFile(Path path) {
    return set("state_file", path);
  }

  /**
   * Sets the prefix of your own environment variables. With "ACME", ACME_LICENSE_SERVERS,
   * ACME_LICENSE_TOKEN and so on take precedence over the SEATKEEPER_ variables.
   */
  public Options envPrefix(String value) {
    return set("env_prefix", value);
  }

  /** Sets the access token. Defaults to SEATKEEPER_TOKEN. */
  public Options token(String value) {
    return set("token", value);
  }

  /** Sets the tenant whose licenses are used. Defaults to SEATKEEPER_TENANT. */
  public Options tenant(String value) {
    return set("tenant", value);
  }

  /**
   * Sets the PEM file of the CA that signed the servers' certificates. Defaults to
   * SEATKEEPER_CACERT.
   */
  public Options caCert(Path path) {
    return set("ca_cert", path);
  }

  /**
   * Sets the PEM file of the client certificate, for mutual TLS. Defaults to
   * SEATKEEPER_CLIENT_CERT.
   */
  public Options clientCert(Path path) {
    return set("client_cert", path);
  }

  /**
   * Sets the PEM file of the client certificate's private key. Defaults to SEATKEEPER_CLIENT_KEY.
   */
  public Options clientKey(Path path) {
    return set("client_key", path);
  }

  /**
   * Sets the URL of an HTTP proxy to connect through, or "none" to disable the fallback to
   * HTTPS_PROXY. Defaults to SEATKEEPER_PROXY.
   */
  public Options proxy(String url) {
    return set("proxy", url);
  }

  /**
   * Sets whether followers forward requests to the leader instead of redirecting the client. This
   * is rarely needed, because the SDK falls back to forwarding by itself.
   */
  public Options forward(boolean on) {
    return set("forward", on);
  }

  /**
   * Sets the user name to check out seats for. Defaults to the user that the access token is scoped
   * to, or else to the login name.
   */
  public Options user(String value) {
    return set("user", value);
  }

  /** Sets the host name to check out seats for. Defaults to the name of this machine. */
  public Options host(String value) {
    return set("host", value);
  }

  /** Sets the project that usage is attributed to. */
  public Options project(String value) {
    return set("project", value);
  }

  /** Sets a stable identifier of the workload, such as a pod or virtual machine. */
  public Options instanceId(String value) {
    return set("instance_id", value);
  }

  /** Sets the name of the booking whose seats are used. Defaults to SEATKEEPER_BOOKING. */
  public Options booking(String value) {
    return set("booking", value);
  }

  /**
   * Sets the directory in which borrowed seats are stored. Defaults to SEATKEEPER_BORROW_FOLDER, or
   * else to a directory in the user's configuration directory.
   */
  public Options borrowFolder(Path path) {
    return set("borrow_folder", path);
  }

  /**
   * Sets whether to leave signal handling unchanged. By default, the library releases all seats
   * before a signal terminates the process.
   */
  public Options keepSignals(boolean on) {
    return set("keep_signals", on);
  }

  /**
   * Sets the variant that the license must have, such as an edition. By default, any variant is
   * accepted.
   */
  public Options variant(String value) {
    return set("variant", value);
  }

  /** Sets the display name, for licenses that share seats by display. */
  public Options display(String value) {
    return set("display", value);
  }

  /** Sets any text, such as a job ID, for licenses that share seats by "vendor". */
  public Options vendorDefined(String value) {
    return set("vendor_defined", value);
  }

  /** Sets whether to use unbooked seats if the booking does not exist. */
  public Options bookingOptional(boolean on) {
    return set("booking_optional", on);
  }

  /**
   * Sets the file in which each cluster's log position is recorded, in order to detect a copied or
   * rolled-back cluster. Requires vendor keys.
   */
  public Options markFile(Path path) {
    return set("mark_file", path);
  }

  /**
   * Sets the longest time between two heartbeats, if it is shorter than the server's interval. The
   * minimum is 10 seconds.
   */
  public Options checkInterval(Duration time) {
    return set("check_interval_ms", Core.millis(time));
  }

  /** Sets how long a call waits for one node. Defaults to 2 seconds. */
  public Options attemptTimeout(Duration time) {
    return set("attempt_timeout_ms", Core.millis(time));
  }

  /**
   * Sets how many times a call tries all nodes. The minimum is 3. By default, a call retries until
   * its timeout.
   */
  public Options retryCount(int count) {
    return set("retry_count", count);
  }

  /**
   * Sets the longest delay between two rounds of retries. Defaults to 5 seconds, and the minimum is
   * 1 second.
   */
  public Options retryInterval(Duration time) {
    return set("retry_interval_ms", Core.millis(time));
  }

  /**
   * Sets whether to check out a lost seat again in the background, for example after the machine
   * has slept, and to wait in the queue if no seat is free. The seat is not valid until then. A
   * seat that an operator revoked stays lost.
   */
  public Options reacquire(boolean on) {
    return set("reacquire", on);
  }

  private Options set(String name, Object value) {
    texts.add(name + "=" + Objects.requireNonNull(value, name));
    return this;
  }

  String[] spell() {
    return texts.toArray(String[]::new);
  }
}
