package apps;

/** A program that uses one library. It has no retry loop, so each exception shows what a user would see. */
interface Application extends AutoCloseable {
    /** Does one unit of work, and reports the faults that it finds. */
    void round() throws Exception;

    /** Makes the checks that need the whole run. */
    default void finish() throws Exception {}

    @Override
    void close();
}
