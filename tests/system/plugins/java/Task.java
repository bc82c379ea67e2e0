/** The program of the java driver's tests. Its first argument says what it does. */
public class Task {
    public static void main(String[] args) throws Exception {
        switch (args[0]) {
            case "sleep" -> {
                System.out.println("ready");
                Thread.sleep(600_000);
            }
            case "exit" -> System.exit(Integer.parseInt(args[1]));
            case "print" -> {
                System.out.println(args[1]);
                System.err.println(args[2]);
            }
            case "env" -> System.out.println(System.getenv(args[1]));
            case "property" -> System.out.println(System.getProperty(args[1]));
            default -> throw new IllegalArgumentException(args[0]);
        }
    }
}
