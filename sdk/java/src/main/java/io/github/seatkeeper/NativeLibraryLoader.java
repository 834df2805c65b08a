package io.github.seatkeeper;

import com.sun.jna.Library;
import com.sun.jna.Native;
import com.sun.jna.Platform;
import java.io.File;
import java.io.IOException;
import java.util.Map;

/** Loads the copy of libseatkeeper that is in the jar. */
final class NativeLibraryLoader {
  private NativeLibraryLoader() {}

  /**
   * Loads the library.
   *
   * @throws SeatkeeperException with the reason {@code system} if it cannot be loaded
   */
  static <T extends Library> T load(Class<T> functions) throws SeatkeeperException {
    String suffix = Platform.isWindows() ? "dll" : Platform.isMac() ? "dylib" : "so";
    String resource = "/" + Platform.RESOURCE_PREFIX + "/libseatkeeper." + suffix;
    boolean bundled = functions.getResource(resource) != null;
    try {
      // Given only a name, JNA would prefer any library of that name on the system's search path.
      return bundled
          ? extractAndOpen(resource, functions)
          : open(Platform.isWindows() ? "libseatkeeper" : "seatkeeper", functions);
    } catch (IOException | LinkageError e) {
      // JNA extracts a library of its own to the same directory, and usually fails on that first.
      String advice =
          bundled
              ? "If the temporary or cache directory is read-only, is mounted noexec or has a path"
                  + " that is not ASCII, start Java with -Djna.tmpdir=DIRECTORY, where DIRECTORY"
                  + " is writable, allows execution and has an ASCII path."
              : "This jar has no library for "
                  + Platform.RESOURCE_PREFIX
                  + ". Build it with \"make sdk\" on that platform.";
      throw new SeatkeeperException(
          "system", "cannot load the native library (" + e.getMessage() + "). " + advice, e);
    }
  }

  private static <T extends Library> T extractAndOpen(String resource, Class<T> functions)
      throws IOException {
    File file = Native.extractFromResourcePath(resource, functions.getClassLoader());
    try {
      return open(file.getAbsolutePath(), functions);
    } finally {
      // If the classes are not in a jar, JNA returns the original file, which must stay. Windows
      // cannot delete a loaded library, so JNA removes it on a later run.
      if (file.getName().startsWith("jna") && !file.delete()) {
        markForDeletion(file);
      }
    }
  }

  private static void markForDeletion(File file) {
    try {
      new File(file.getPath() + ".x").createNewFile();
    } catch (IOException e) {
      file.deleteOnExit();
    }
  }

  private static <T extends Library> T open(String name, Class<T> functions) {
    return Native.load(name, functions, Map.of(Library.OPTION_STRING_ENCODING, "UTF-8"));
  }
}
