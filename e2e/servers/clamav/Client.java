import java.nio.file.Files;
import java.nio.file.Path;
import java.util.concurrent.Callable;
import xyz.capybara.clamav.ClamavClient;
import xyz.capybara.clamav.ClamavException;
import xyz.capybara.clamav.commands.scan.result.ScanResult;

/** Scans files with xyz.capybara:clamav-client, in 4 ways. See client.sh. */
class Client {
    public static void main(String[] args) throws Exception {
        var client = new ClamavClient("127.0.0.1", Integer.parseInt(args[0]));
        client.ping();
        if (!client.version().startsWith("ClamAV ")) throw new AssertionError(client.version());
        if (!client.stats().endsWith("END")) throw new AssertionError(client.stats());
        for (int i = 1; i < args.length; i++) {
            var path = Path.of(args[i]);
            System.out.println(describe(() -> client.scan(Files.newInputStream(path))));
            System.out.println(describe(() -> client.scan(path)));
            System.out.println(describe(() -> client.scan(path, true)));
            System.out.println(describe(() -> client.parallelScan(path)));
        }
        client.reloadVirusDatabases();
    }

    static String describe(Callable<ScanResult> scan) throws Exception {
        try {
            if (!(scan.call() instanceof ScanResult.VirusFound found)) return "clean";
            return "found " + String.join(",", found.getFoundViruses().values().iterator().next());
        } catch (ClamavException error) {
            error.printStackTrace();
            return "error";
        }
    }
}
